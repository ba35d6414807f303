//! An answer with suggestions. Only its JSON has them: Tempo's messages have no field for them.

use std::io::{self, Write};

use bytes::{Buf, BufMut};
use prost::encoding::{DecodeContext, WireType};
use prost::{DecodeError, Message};

use super::search_json::{WriteFields, WriteJson};
use crate::response::json::{Object, string};

/// An answer and its suggestions. Without any, it is what Tempo's clients know.
pub(crate) struct WithSuggestions<M>(pub(crate) M, pub(crate) Vec<String>);

impl<M: WriteFields> WriteJson for WithSuggestions<M> {
    fn write_json<W: Write>(&self, out: &mut W) -> io::Result<()> {
        Object::write(out, |object| {
            self.0.write_fields(object)?;
            object.list("hints", &self.1, |out, suggestion| string(out, suggestion))
        })?;
        out.write_all(M::END)
    }
}

impl<M: Message> Message for WithSuggestions<M> {
    fn encode_raw(&self, out: &mut impl BufMut) {
        self.0.encode_raw(out);
    }

    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        input: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        self.0.merge_field(tag, wire_type, input, context)
    }

    fn encoded_len(&self) -> usize {
        self.0.encoded_len()
    }

    fn clear(&mut self) {
        self.0.clear();
    }
}
