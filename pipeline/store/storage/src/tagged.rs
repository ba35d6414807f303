//! An object store that writes each file with a storage class and tags.
//! Owns: the variables `AWS_STORAGE_CLASS` and `AWS_OBJECT_TAGS`, which the client library does not have.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use object_store::path::Path;
use object_store::{
    Attribute, Attributes, CopyOptions, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta,
    ObjectStore, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result, TagSet,
};

const CLASS: &str = "AWS_STORAGE_CLASS";
const TAGS: &str = "AWS_OBJECT_TAGS";
/// Classes whose files must be restored before they can be read.
const ARCHIVES: [&str; 2] = ["GLACIER", "DEEP_ARCHIVE"];

/// A store whose files get a storage class and tags.
#[derive(Debug)]
pub(crate) struct TaggedStore {
    inner: Arc<dyn ObjectStore>,
    class: Option<String>,
    tags: TagSet,
}

impl TaggedStore {
    /// The store with the class and the tags that the variables name, or as it is if they name none.
    ///
    /// # Errors
    /// Says which variable is wrong.
    pub(crate) fn around(
        inner: Arc<dyn ObjectStore>,
        variables: &[(String, String)],
    ) -> Result<Arc<dyn ObjectStore>, String> {
        let value = |key: &str| {
            variables.iter().find(|(name, _)| name.eq_ignore_ascii_case(key)).map(|(_, value)| value)
        };
        let class = value(CLASS).map(|name| class(name)).transpose()?;
        let tags = value(TAGS).map(|list| tags(list)).transpose()?.unwrap_or_default();
        Ok(if class.is_none() && tags.is_empty() { inner } else { Arc::new(Self { inner, class, tags }) })
    }

    fn with_class(&self, mut attributes: Attributes) -> Attributes {
        if let Some(class) = &self.class {
            attributes.insert(Attribute::StorageClass, class.clone().into());
        }
        attributes
    }
}

fn class(name: &str) -> Result<String, String> {
    let class = name.trim().to_ascii_uppercase();
    if ARCHIVES.contains(&class.as_str()) {
        return Err(format!("{CLASS} {name:?} is an archive, which queries cannot read: use another class"));
    }
    if class.is_empty() || !class.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte)) {
        return Err(format!("{CLASS} {name:?} must be the name of a class, such as INTELLIGENT_TIERING"));
    }
    Ok(class)
}

fn tags(list: &str) -> Result<TagSet, String> {
    let mut tags = TagSet::default();
    for tag in list.split(',').filter(|tag| !tag.trim().is_empty()) {
        match tag.split_once('=') {
            Some((name, value)) if !name.trim().is_empty() => tags.push(name.trim(), value.trim()),
            _ => return Err(format!("{TAGS} has {tag:?}: write NAME=VALUE, with commas between several")),
        }
    }
    Ok(tags)
}

#[async_trait]
impl ObjectStore for TaggedStore {
    async fn put_opts(&self, path: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        let (tags, attributes) = (self.tags.clone(), self.with_class(options.attributes));
        self.inner.put_opts(path, payload, PutOptions { tags, attributes, ..options }).await
    }

    async fn put_multipart_opts(
        &self,
        path: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        let (tags, attributes) = (self.tags.clone(), self.with_class(options.attributes));
        self.inner.put_multipart_opts(path, PutMultipartOptions { tags, attributes, ..options }).await
    }

    async fn get_opts(&self, path: &Path, options: GetOptions) -> Result<GetResult> {
        self.inner.get_opts(path, options).await
    }

    async fn get_ranges(&self, path: &Path, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
        self.inner.get_ranges(path, ranges).await
    }

    fn delete_stream(&self, paths: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        self.inner.delete_stream(paths)
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.inner.list(prefix)
    }

    fn list_with_offset(
        &self,
        prefix: Option<&Path>,
        offset: &Path,
    ) -> BoxStream<'static, Result<ObjectMeta>> {
        self.inner.list_with_offset(prefix, offset)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.inner.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.inner.copy_opts(from, to, options).await
    }
}

impl fmt::Display for TaggedStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrong_classes_and_tags_are_refused() {
        assert!(class("deep_archive").unwrap_err().contains("which queries cannot read"));
        assert!(class("standard ia").unwrap_err().contains("must be the name of a class"));
        assert_eq!(class(" standard_ia").unwrap(), "STANDARD_IA");
        for list in ["owner", "a=b,=c"] {
            assert!(tags(list).unwrap_err().contains("write NAME=VALUE"), "{list}");
        }
    }
}
