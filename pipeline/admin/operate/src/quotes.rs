//! The texts of saved views, answers and alerts, which may quote the values of spans.
//! Does not own: which of them quote redacted spans (`redact::quoted`).

use std::collections::BTreeSet;

use object_store::ObjectStore;
use object_store::path::Path;
use serde_json::Value;
use vivace_model::TenantId;
use vivace_saved::{Kind, SavedFile};
use vivace_storage::watch;

use crate::admin_error::Result;
use crate::backup::{read_if_present, sizes};

/// The fields whose texts come from people or from spans, besides a view's `url`.
const FREE_FIELDS: [&str; 9] =
    ["name", "query", "scope", "comment", "labels", "service", "environment", "namespace", "dependency"];

/// A text that no redaction erases.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Quote {
    pub(crate) tenant: TenantId,
    /// The file of a view, or the folder of a document.
    pub(crate) place: Path,
    /// It has no backslashes, which queries add to a value.
    text: String,
}

impl Quote {
    /// Reads those of all tenants, in all versions of their documents.
    pub(crate) async fn read_all(store: &dyn ObjectStore) -> Result<BTreeSet<Self>> {
        let mut files = Vec::new();
        for (path, bytes) in sizes(store, vivace_saved::FOLDER).await? {
            let view = SavedFile::parse(&path, bytes).filter(|file| file.kind == Kind::View);
            files.extend(view.map(|view| (view.tenant, path.clone(), path)));
        }
        for path in sizes(store, watch::FOLDER).await?.into_keys() {
            let document = watch::tenant_of(&path).zip(path.parent());
            files.extend(document.map(|(tenant, folder)| (tenant, folder, path)));
        }

        let mut quotes = BTreeSet::new();
        for (tenant, place, path) in files {
            let Some(content) = read_if_present(store, &path).await? else { continue };
            let mut texts = Vec::new();
            match serde_json::from_slice(&content) {
                Ok(json) => collect_texts(&json, false, &mut texts),
                // Any part of a damaged file may be a quote.
                Err(_) => texts.push(String::from_utf8_lossy(&content).into_owned()),
            }
            quotes.extend(texts.iter().map(|text| Self {
                tenant: tenant.clone(),
                place: place.clone(),
                text: text.replace('\\', ""),
            }));
        }
        Ok(quotes)
    }

    /// Whether the text has a value, and not just as a part of a longer word.
    pub(crate) fn has(&self, value: &str) -> bool {
        let value = value.replace('\\', "");
        let is_whole = |(start, _): (usize, &str)| {
            !self.text[..start].ends_with(char::is_alphanumeric)
                && !self.text[start + value.len()..].starts_with(char::is_alphanumeric)
        };
        value.contains(char::is_alphanumeric) && self.text.match_indices(value.as_str()).any(is_whole)
    }

    /// Identifies the text in later versions of its document, without repeating it.
    pub(crate) fn checksum(&self) -> u32 {
        crc32c::crc32c(format!("{} {}", self.tenant, self.text).as_bytes())
    }
}

fn collect_texts(json: &Value, is_free: bool, texts: &mut Vec<String>) {
    match json {
        Value::String(text) if is_free => texts.push(text.clone()),
        Value::Array(items) => items.iter().for_each(|item| collect_texts(item, is_free, texts)),
        Value::Object(fields) => {
            for (name, field) in fields.iter().filter(|(name, _)| *name != watch::DETAILS) {
                match field {
                    Value::String(url) if name == "url" => {
                        let parameters = form_urlencoded::parse(url.as_bytes());
                        texts.extend(parameters.map(|(name, value)| format!("{name}={value}")));
                    }
                    _ => collect_texts(field, is_free || FREE_FIELDS.contains(&name.as_str()), texts),
                }
            }
        }
        _ => {}
    }
}
