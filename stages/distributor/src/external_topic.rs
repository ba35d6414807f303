//! An external topic, as the setting names it.

use std::str::FromStr;

use vivace_log::topic_name_valid;
use vivace_otlp::foreign::Foreign;

use crate::format::Format;

/// The encodings by their names in the collector. The first one is the default.
const ENCODINGS: [(&str, Format); 7] = [
    ("otlp_proto", Format::OtlpProtobuf),
    ("otlp_json", Format::OtlpJson),
    ("jaeger_proto", Format::Foreign(Foreign::JaegerSpanProtobuf)),
    ("jaeger_json", Format::Foreign(Foreign::JaegerSpanJson)),
    ("zipkin_proto", Format::Foreign(Foreign::ZipkinV2Protobuf)),
    ("zipkin_json", Format::Foreign(Foreign::ZipkinV2Json)),
    ("zipkin_thrift", Format::Foreign(Foreign::ZipkinV1Thrift)),
];

/// Written as `name` or `name=encoding`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ExternalTopic {
    pub(crate) name: String,
    pub(crate) format: Format,
}

impl FromStr for ExternalTopic {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, encoding) = text.split_once('=').unwrap_or((text, ENCODINGS[0].0));
        let (name, encoding) = (name.trim(), encoding.trim());
        if !topic_name_valid(name) {
            return Err(format!("has {name:?}, which cannot be the name of a topic; write topic=encoding"));
        }
        match ENCODINGS.iter().find(|(known, _)| known.eq_ignore_ascii_case(encoding)) {
            Some((_, format)) => Ok(Self { name: name.to_owned(), format: *format }),
            None => {
                let known = ENCODINGS.map(|(known, _)| known).join(", ");
                Err(format!("has the unknown encoding {encoding:?}; use one of {known}"))
            }
        }
    }
}
