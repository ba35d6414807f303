//! Files are read as they were written, or not at all.

use vivace_model::{Partition, UnixNanos};

use super::*;
use crate::SectionReader;

const KIND: SectionKind = SectionKind::Names;

fn id(number: u8) -> DigestId {
    DigestId::new(UnixNanos(0), [number; 10])
}

fn open(folder: &DigestFolder, reader: &BlockReader, digest: &DigestMeta) -> SectionReader {
    let section = folder.section(digest, KIND).unwrap();
    SectionReader::open(reader, &section, KIND).unwrap()
}

#[tokio::test]
async fn a_file_that_is_uploaded_in_chunks_has_all_its_parts() {
    let (folder, reader) = DigestFolder::in_memory();
    let mut writer = folder.writer(id(1), Vec::new());

    // This section is so large that the next flush begins a multipart upload.
    writer.append(&vec![0; 8 << 20]);
    writer.end_section(SectionKind::Values, "");

    let mut ranges = Vec::new();
    for part in ["first", "", "last"] {
        writer.flush().await.unwrap();
        ranges.push(writer.append(part.as_bytes()));
    }
    writer.end_section(KIND, "header");
    let digest = writer.finish().await.unwrap();

    folder.verify(&digest).await.unwrap();
    let section = open(&folder, &reader, &digest);
    assert_eq!(section.parts(&ranges).await.unwrap(), ["first", "", "last"]);
    assert_eq!(section.stats().costs.store_requests, 1);
}

#[tokio::test]
async fn intact_parts_of_another_file_are_refused() {
    let (folder, reader) = DigestFolder::in_memory();
    let mut writer = folder.writer(id(1), Vec::new());
    let range = writer.append(b"part");
    writer.end_section(KIND, "");
    let original = writer.finish().await.unwrap();

    let copy = DigestMeta { id: id(2), ..original };
    folder.store.copy(&folder.path(id(1)), &folder.path(id(2))).await.unwrap();

    let section = open(&folder, &reader, &copy);
    assert_eq!(section.parts(&[range]).await.unwrap_err().reason(), "damaged");
}

#[tokio::test]
async fn a_purge_keeps_only_listed_digests_of_kept_blocks() {
    let store: Arc<dyn ObjectStore> = Arc::new(InMemory::new());
    let tenant: TenantId = "a*b!(c)'.-_".parse().unwrap();
    let folder = DigestFolder::new(&store, "spans", Partition(3), &tenant);

    // Digest 1 is retired, 2 is kept, 3 has a block that is not kept, 4 is not listed, and 5 is obsolete.
    let mut catalog = DigestCatalog::default();
    for (number, blocks) in [(1, vec![id(7)]), (2, vec![id(7)]), (3, vec![id(8), id(9)])] {
        let mut writer = folder.writer(id(number), blocks);
        for kind in SectionKind::INDEXES {
            writer.end_section(kind, "");
        }
        catalog.replace(&[id(1)], Some(writer.finish().await.unwrap()), UnixNanos(0));
    }
    let without_sections = folder.writer(id(5), vec![id(6)]).finish().await.unwrap();
    catalog.replace(&[], Some(without_sections), UnixNanos(0));
    folder.writer(id(4), Vec::new()).finish().await.unwrap();
    folder.save(&catalog).await.unwrap();
    assert_eq!(DigestFolder::tenants(&store, "spans", Partition(3)).await.unwrap(), [tenant].into());

    assert_eq!(folder.purge(|block| block != id(9)).await.unwrap(), 4);
    assert_eq!(folder.files().await.unwrap(), [id(2)].into());
    assert_eq!(folder.catalog().await.unwrap().digests, catalog.digests[..1]);
}

#[tokio::test]
async fn an_obsolete_folder_loses_its_digests_and_catalogs_and_nothing_else_goes() {
    let store = InMemory::new();
    let digest = format!("{}.digest", id(1));
    let kept = [
        format!("digests/other-topic/counts/tenant=a/{digest}"),
        format!("digests/spans/12/tenant=a/{digest}"),
        format!("digests/spans/counts-4/tenant=a/{digest}"),
        "digests/spans/counts/notes.txt".to_owned(),
    ];
    let obsolete = [
        format!("digests/spans/counts/tenant=a/{digest}"),
        "digests/spans/counts/tenant=a/catalog.json.zst".to_owned(),
        format!("digests/spans/counts-2/tenant=b/{digest}"),
    ];
    for path in kept.iter().chain(&obsolete) {
        store.put(&Path::from(path.as_str()), "secret".into()).await.unwrap();
    }

    DigestFolder::delete_obsolete(&store, "spans", "counts-4").await.unwrap();

    let left: BTreeSet<_> =
        store.list(None).map_ok(|file| file.location.to_string()).try_collect().await.unwrap();
    assert_eq!(left, BTreeSet::from(kept));
}
