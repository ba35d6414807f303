//! Writes protobuf fields into memory that is reserved.

use super::fault::Outcome;
use super::memory::List;
use crate::schema::event;
use crate::schema::span::EVENTS;
use crate::value::AnyValue;
use crate::view::put_attribute;
use crate::wire::{begin_message, end_message, put_bytes, put_fixed32, put_fixed64, put_number};

/// Most bytes of a field of OTLP besides its text: a tag, and a number or a length.
pub(super) const FIELD_BYTES_MAX: usize = 12;

/// The fields of a message. Zero and empty text are left out, as protobuf has it.
pub(super) type Message<'a> = List<'a, u8>;

impl Message<'_> {
    pub(super) fn put_bytes(&mut self, field: u32, bytes: &[u8]) -> Outcome {
        if !bytes.is_empty() {
            put_bytes(self.with_room(FIELD_BYTES_MAX + bytes.len())?, field, bytes);
        }
        Ok(())
    }

    pub(super) fn put_number(&mut self, field: u32, number: u64) -> Outcome {
        if number != 0 {
            put_number(self.with_room(FIELD_BYTES_MAX)?, field, number);
        }
        Ok(())
    }

    pub(super) fn put_fixed32(&mut self, field: u32, number: u32) -> Outcome {
        if number != 0 {
            put_fixed32(self.with_room(FIELD_BYTES_MAX)?, field, number);
        }
        Ok(())
    }

    /// A time before 1970 or after 2262 becomes the nearest one within.
    pub(super) fn put_time(&mut self, field: u32, nanos: i128) -> Outcome {
        if nanos > 0 {
            put_fixed64(self.with_room(FIELD_BYTES_MAX)?, field, nanos.min(i64::MAX.into()) as u64);
        }
        Ok(())
    }

    pub(super) fn put_attribute(&mut self, field: u32, key: &[u8], value: AnyValue<'_>) -> Outcome {
        let length = match value {
            AnyValue::String(bytes)
            | AnyValue::Bytes(bytes)
            | AnyValue::Array(bytes)
            | AnyValue::KvList(bytes) => bytes.len(),
            AnyValue::Empty | AnyValue::Bool(_) | AnyValue::Int(_) | AnyValue::Double(_) => 0,
        };
        put_attribute(self.with_room(4 * FIELD_BYTES_MAX + key.len() + length)?, field, key, value);
        Ok(())
    }

    /// Writes a nested message, or nothing if `fill` fails.
    #[inline]
    pub(super) fn put_message(&mut self, field: u32, fill: impl FnOnce(&mut Self) -> Outcome) -> Outcome {
        let before = self.len();
        let start = begin_message(self.with_room(FIELD_BYTES_MAX)?, field);
        fill(self).inspect_err(|_| self.truncate(before))?;
        end_message(self.with_room(FIELD_BYTES_MAX)?, start);
        Ok(())
    }

    /// Writes an event of a span. `fill` adds its attributes.
    pub(super) fn put_event(
        &mut self,
        nanos: i128,
        name: &[u8],
        fill: impl FnOnce(&mut Self) -> Outcome,
    ) -> Outcome {
        self.put_message(EVENTS, |out| {
            out.put_time(event::TIME, nanos)?;
            out.put_bytes(event::NAME, name)?;
            fill(out)
        })
    }

    /// Appends fields that are written already.
    pub(super) fn append(&mut self, fields: &[u8]) -> Outcome {
        self.with_room(fields.len())?.extend_from_slice(fields);
        Ok(())
    }
}
