//! Where the bucket has each tenant's documents about incidents. Each is a [`crate::Document`].
//!
//! ```text
//! watch/<tenant>/{state,records,answers}/<version, 20 digits>.json
//! ```
//!
//! Does not own: their content (`docs/reference/formats/incidents.md`).

use object_store::path::Path;
use object_store::{ObjectStore, Result};
use vivace_model::TenantId;

/// The top-level folder.
pub const FOLDER: &str = "watch";
/// The document with the lease, the sent messages and the newest incidents.
pub const STATE: &str = "state";
/// The document with the checkpoint, and the incidents that ended before it.
pub const RECORDS: &str = "records";
/// The document with acknowledgements and mutes.
pub const ANSWERS: &str = "answers";
/// The field of the state and of the records that a redaction erases.
pub const DETAILS: &str = "details";

/// The folder of a tenant's document.
#[must_use]
pub fn folder(tenant: &str, document: &str) -> String {
    format!("{FOLDER}/{tenant}/{document}")
}

/// The tenant that a file or folder belongs to, if it is below [`FOLDER`].
#[must_use]
pub fn tenant_of(path: &Path) -> Option<TenantId> {
    let name = path.prefix_match(&Path::from(FOLDER))?.next()?;
    TenantId::of_path_part(name.as_ref())
}

/// The tenants that have a folder.
///
/// # Errors
/// If the store does not answer.
pub async fn tenants(store: &dyn ObjectStore) -> Result<Vec<TenantId>> {
    let listed = store.list_with_delimiter(Some(&Path::from(FOLDER))).await?;
    Ok(listed.common_prefixes.iter().filter_map(tenant_of).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_names_its_tenant() {
        let name = "a!-_.*'()";
        assert_eq!(tenant_of(&folder(name, STATE).into()), Some(name.parse().unwrap()));
        assert_eq!(tenant_of(&"overrides/a".into()), None);
    }
}
