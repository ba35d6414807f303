//! Checks that an answer to the request for a listing is one.
//! The client library takes every page for an empty listing: that of a proxy, of a console, or of all buckets. An empty
//! ledger would look as if all data were gone.
//! Does not own: what is listed, which the library reads.

use object_store::Error;
use object_store::client::{HttpError, HttpErrorKind};

/// How the names of the root element begin in S3 and Google's storage, and in Azure's. Not `ListAllMyBucketsResult`.
const ROOTS: [&str; 2] = ["ListBucket", "EnumerationResults"];
/// The root element begins within these bytes.
const HEAD_BYTES: usize = 1024;

/// The answer to the request for a listing was something else.
#[derive(Debug, thiserror::Error)]
#[error("the answer is no listing of a bucket")]
pub(crate) struct NoListing;

/// Checks that the body of a successful answer is a listing.
///
/// # Errors
/// With [`NoListing`] as the source.
pub(crate) fn check(body: &[u8]) -> Result<(), HttpError> {
    let start = String::from_utf8_lossy(&body[..body.len().min(HEAD_BYTES)]);
    match ROOTS.iter().any(|root| start.contains(root)) {
        true => Ok(()),
        false => Err(HttpError::new(HttpErrorKind::Decode, NoListing)),
    }
}

/// The error of a listing as a failure. The client library reports a 404 as a missing file, which callers take for an
/// answer. But an empty folder has an empty listing, so this request has reached no bucket.
pub(crate) fn failure(error: Error) -> Error {
    match error {
        Error::NotFound { source, .. } => Error::Generic { store: "store", source },
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_listings_are_listings() {
        for listing in [
            "<?xml version=\"1.0\"?>\n<ListBucketResult xmlns=\"x\"><Name>traces</Name></ListBucketResult>",
            "\u{feff}<?xml version=\"1.0\"?><EnumerationResults><Blobs/></EnumerationResults>",
        ] {
            assert!(check(listing.as_bytes()).is_ok(), "{listing}");
        }
        for other in ["", "<!doctype html><html></html>", "<ListAllMyBucketsResult/>", "{}"] {
            let error = check(other.as_bytes()).unwrap_err();
            assert!(error.to_string().contains("no listing"), "{other}: {error}");
        }
    }
}
