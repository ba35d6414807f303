//! The protocol version of the calls between stages. As is usual in gRPC, it is the last part of the package's name, so
//! the path of each call has it.
//! Owns: how a server refuses another version, and how a client recognises that.
//! Does not own: what the client does then. A query-frontend asks other queriers, and a querier reads the log.
//! Guarantee: a stage never decodes a message of another version.

use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

/// What a query says if it needs a stage of its own version, and finds none.
pub const OTHER_VERSION: &str =
    "another version of Vivace answered, so an upgrade is probably under way; try again shortly";

/// The start of the paths of all versions.
const PATH_PREFIX: &str = "/vivace.internal.";
/// The protocol version of this build.
const VERSION: &str = "v2";
/// Error metadata with the version of the server that has refused a call.
const VERSION_METADATA: &str = "x-vivace-protocol";

/// A server's answer to a call that none of its services has.
#[must_use]
pub fn refusal(path: &str) -> Status {
    let Some((version, _)) = path.strip_prefix(PATH_PREFIX).and_then(|rest| rest.split_once('.')) else {
        return Status::unimplemented("");
    };
    if version == VERSION {
        return Status::unavailable("the process at this address does not run the stage that was called");
    }

    // Every client takes this code for a passing failure, whatever else it knows.
    let mut status = Status::unavailable(OTHER_VERSION);
    status.metadata_mut().insert(VERSION_METADATA, MetadataValue::from_static(VERSION));
    status
}

/// Whether a stage has failed a call because it has another version: by a [`refusal`], or by gRPC's own answer to an
/// unknown service.
#[must_use]
pub fn is_other_version(status: &Status) -> bool {
    status.metadata().contains_key(VERSION_METADATA) || status.code() == Code::Unimplemented
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::internal::querier_server::SERVICE_NAME;

    /// The protocol version, and the [`fingerprint`] of its messages.
    const FINGERPRINT: (&str, u64) = ("v2", 0xeffe_e895_5642_ff32);

    /// FNV-1a of the definitions, without their comments and white space.
    fn fingerprint() -> u64 {
        let folder = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/vivace")).unwrap();
        let mut files: Vec<_> = folder.map(|entry| entry.unwrap().path()).collect();
        files.sort();

        let mut hash = 0xcbf2_9ce4_8422_2325_u64;
        for file in files {
            for line in std::fs::read_to_string(file).unwrap().lines() {
                let code = line.split("//").next().unwrap();
                for byte in code.bytes().filter(|byte| !byte.is_ascii_whitespace()) {
                    hash = (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
                }
            }
        }
        hash
    }

    #[test]
    fn the_messages_change_only_with_the_version() {
        assert_eq!(format!("/{SERVICE_NAME}"), format!("{PATH_PREFIX}{VERSION}.Querier"));

        let found = fingerprint();
        assert!(
            (VERSION, found) == FINGERPRINT,
            "the messages between stages have changed. Unless no release has {VERSION} yet, raise it here, in \
             internal.rs and in the package of each .proto file. Then set FINGERPRINT, now to {found:#x}"
        );
    }

    #[test]
    fn only_another_version_is_refused_as_such() {
        for path in ["/vivace.internal.v1.Querier/Search", "/vivace.internal.v200.Recent/Trace"] {
            let status = refusal(path);
            assert!(is_other_version(&status), "{path}");
            assert_eq!((status.code(), status.message()), (Code::Unavailable, OTHER_VERSION));
        }

        assert!(!is_other_version(&refusal(&format!("/{SERVICE_NAME}/Search"))));
        assert_eq!(refusal("/other.Service/Call").code(), Code::Unimplemented);
    }
}
