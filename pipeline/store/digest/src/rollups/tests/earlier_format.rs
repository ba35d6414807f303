//! `rollups/1` stays readable. The bytes were written by 0.4.

use base64::prelude::{BASE64_STANDARD, Engine};
use vivace_traceql::LabelKey;

use super::*;

const HEADER: &str = "k7ylDgIAiQIAALACqALUAsYGAQDCAQAAwgHjAeMB";
/// The first hour, by operation and minute.
const PAGE: &str = "\
    CqwCKLUv/WB4ABUJACQQCgcKBWZyb250CgAKAjgCCgIwAAoLGP8BCgcKBUdFVCAvCgQYwIQ9CgI4AwoCGAAKBgoEY2FsbAoHCgVz\
    dG9jawoCMAIKCQoHcmVzZXJ2ZRIbAQICAgMEBQYHAQICAggECQoHCwICAgMMCQ0HGhnAoP7hjLPW+hiBmdnBSv+K8dsDgfHnoroB\
    IgYAASoGEzMTMxMzMjCA4esXwPD1C6qg+Qc6MAAAAMDsT8xBAAAAML3/4kG80kEAAAAe89+yQQAAAC/8VMlBQgYDSiEBgNSCxbYB\
    gOHrFwPA2L/FtgHA8PULBYDd/MW2Aaqg+QdSSABHAAIxAEcAAjIARwAAAAAAAAIzDQBADiBgIAcQsIF8cYJBvmYOAXAZcMSOlQbW\
    JIAYEhsotS/9IBKRAACVDSaVDWbTDCbTDGaxDCaxDGY=";

async fn section_with(header: Vec<u8>) -> SectionReader {
    let write = async |writer: &mut crate::DigestWriter| {
        writer.end_section(SectionKind::RollupsV1, header);
        Ok(())
    };
    section(SectionKind::RollupsV1, write).await.unwrap()
}

#[tokio::test]
async fn the_header_locates_a_page_whose_spans_are_as_they_were_sent() {
    let section = section_with(BASE64_STANDARD.decode(HEADER).unwrap()).await;
    let directory = header::directory_of(&section, SectionKind::RollupsV1).unwrap();

    let first_hour = directory.hours.values().next().unwrap();
    let page = first_hour.pages.last().unwrap();
    assert_eq!(first_hour.time, 29_974_035 * MINUTE..29_974_037 * MINUTE);
    assert_eq!((page.layer, &page.range), (Layer::durations(Table::OperationsV1, MINUTE), &(1480..1820)));

    let reading = Reading { dimensions: vec![0], durations: true };
    let rollup = page.decode(&section, &BASE64_STANDARD.decode(PAGE).unwrap(), &reading).unwrap();
    let services = &rollup.tuples.columns()[0];
    let service_of = |tuple| services.values()[services.code(tuple) as usize].as_ref()?.plain();
    let of_front = rollup.of_tuples(|tuple| service_of(tuple) == Some(&LabelKey::Text("front".into())));

    let spans_in =
        |period| of_front.cells.iter().filter(|cell| cell.period == period).map(|cell| cell.count).sum();
    let spans: [u64; 2] = [0, 1].map(spans_in);
    assert_eq!(spans, [38, 102], "two for each of 70 traces");
    assert!(!of_front.sketches.is_empty() && !of_front.exemplars.is_empty());
}

#[tokio::test]
async fn an_empty_header_leaves_all_time_to_a_scan() {
    let directory = header::directory_of(&section_with(Vec::new()).await, SectionKind::RollupsV1).unwrap();
    assert_eq!(directory.strays.first(), Some(&(0..u64::MAX)));
}
