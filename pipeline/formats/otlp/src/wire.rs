//! Reads the fields of a protobuf message in order, without copying, and writes fields.
//! Owns: the wire format (varints, tags, lengths) and its limits.
//! Does not own: the meaning of fields. Nested messages are returned as bytes, to be read by another [`Fields`].
//! Source: <https://protobuf.dev/programming-guides/encoding/>.

/// Why a message cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    /// The message ends inside a field.
    #[error("protobuf message ends inside a field")]
    Truncated,
    /// A varint of more than ten bytes.
    #[error("protobuf varint is longer than ten bytes")]
    Varint,
    /// Field number zero, or above 2^29 - 1.
    #[error("protobuf field number is out of range")]
    FieldNumber,
    /// Wire types 3, 4 (groups, which OTLP never had), 6 and 7.
    #[error("protobuf wire type {0} is not supported")]
    WireType(u8),
    /// A known field with the wire type of another kind of value.
    #[error("protobuf field {field} has the wrong wire type")]
    Mismatch {
        /// Number of the field.
        field: u32,
    },
    /// An embedded message comes in parts. That is valid, but only a reader that copies can join them.
    #[error("message in protobuf field {field} comes in parts")]
    Parts {
        /// Number of the field.
        field: u32,
    },
}

/// What a reader does with an embedded message that comes in parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Parts {
    /// The reader fails with [`WireError::Parts`], so that its caller can join the parts.
    Refuse,
    /// The reader takes the last part for the message.
    Last,
}

/// An encoded value.
#[derive(Clone, Copy, Debug, PartialEq)]
// All variants start at one offset. Otherwise the compiler assembles a value in memory, and each field stalls there.
#[repr(u64)]
pub enum Value<'a> {
    /// Wire type 0: integers, bools, enums.
    Varint(u64),
    /// Wire type 1: fixed64, double.
    Fixed64(u64),
    /// Wire type 2: strings, bytes, messages, packed lists.
    Bytes(&'a [u8]),
    /// Wire type 5: fixed32, float.
    Fixed32(u32),
}

/// A field: its number and value.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Field<'a> {
    /// Number of the field in its message.
    pub number: u32,
    /// Its value.
    pub value: Value<'a>,
}

impl<'a> Field<'a> {
    /// The value as bytes (string, bytes or message).
    ///
    /// # Errors
    /// [`WireError::Mismatch`] if it is of another wire type.
    #[inline]
    pub const fn bytes(&self) -> Result<&'a [u8], WireError> {
        match self.value {
            Value::Bytes(bytes) => Ok(bytes),
            Value::Varint(_) | Value::Fixed64(_) | Value::Fixed32(_) => Err(self.mismatch()),
        }
    }

    /// The value as an embedded message that is not a list item. `before` is what the same field had before, or empty.
    ///
    /// # Errors
    /// [`WireError::Parts`] if both have content and parts are refused; [`WireError::Mismatch`] if it is of another
    /// wire type.
    #[inline]
    pub const fn message(&self, before: &'a [u8], parts: Parts) -> Result<&'a [u8], WireError> {
        match self.value {
            Value::Bytes(bytes) if before.is_empty() || matches!(parts, Parts::Last) => Ok(bytes),
            Value::Bytes([]) => Ok(before),
            Value::Bytes(_) => Err(WireError::Parts { field: self.number }),
            Value::Varint(_) | Value::Fixed64(_) | Value::Fixed32(_) => Err(self.mismatch()),
        }
    }

    /// The value as a varint.
    ///
    /// # Errors
    /// [`WireError::Mismatch`] if it is of another wire type.
    #[inline]
    pub const fn varint(&self) -> Result<u64, WireError> {
        match self.value {
            Value::Varint(number) => Ok(number),
            Value::Bytes(_) | Value::Fixed64(_) | Value::Fixed32(_) => Err(self.mismatch()),
        }
    }

    /// The value as a 64-bit fixed number.
    ///
    /// # Errors
    /// [`WireError::Mismatch`] if it is of another wire type.
    #[inline]
    pub const fn fixed64(&self) -> Result<u64, WireError> {
        match self.value {
            Value::Fixed64(number) => Ok(number),
            Value::Bytes(_) | Value::Varint(_) | Value::Fixed32(_) => Err(self.mismatch()),
        }
    }

    /// The value as a 32-bit fixed number.
    ///
    /// # Errors
    /// [`WireError::Mismatch`] if it is of another wire type.
    #[inline]
    pub const fn fixed32(&self) -> Result<u32, WireError> {
        match self.value {
            Value::Fixed32(number) => Ok(number),
            Value::Bytes(_) | Value::Varint(_) | Value::Fixed64(_) => Err(self.mismatch()),
        }
    }

    const fn mismatch(&self) -> WireError {
        WireError::Mismatch { field: self.number }
    }
}

/// Reads the fields of one message in order. Ends after an error.
#[derive(Clone, Debug)]
pub struct Fields<'a> {
    rest: &'a [u8],
}

impl<'a> Fields<'a> {
    /// The fields of `message`.
    #[must_use]
    pub const fn new(message: &'a [u8]) -> Self {
        Self { rest: message }
    }

    /// The unread bytes. With the message's length this gives a field's position and size.
    #[must_use]
    pub const fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// All of it is inlined, so that a field stays in registers.
    #[inline(always)]
    fn read(&mut self) -> Result<Field<'a>, WireError> {
        // Short strings and messages with field numbers below 16 are the most frequent.
        if let [tag @ 0x08..0x80, length @ 0..0x80, rest @ ..] = self.rest
            && tag & 7 == 2
            && let Some((bytes, rest)) = rest.split_at_checked(usize::from(*length))
        {
            self.rest = rest;
            return Ok(Field { number: u32::from(tag >> 3), value: Value::Bytes(bytes) });
        }
        let tag = self.read_varint()?;
        let number = match u32::try_from(tag >> 3) {
            Ok(number) if number != 0 && number < 1 << 29 => number,
            _ => return Err(WireError::FieldNumber),
        };
        let value = match tag & 7 {
            0 => Value::Varint(self.read_varint()?),
            1 => Value::Fixed64(u64::from_le_bytes(self.read_array()?)),
            2 => {
                let length = usize::try_from(self.read_varint()?).map_err(|_| WireError::Truncated)?;
                let (bytes, rest) = self.rest.split_at_checked(length).ok_or(WireError::Truncated)?;
                self.rest = rest;
                Value::Bytes(bytes)
            }
            5 => Value::Fixed32(u32::from_le_bytes(self.read_array()?)),
            other => return Err(WireError::WireType(other as u8)),
        };
        Ok(Field { number, value })
    }

    #[inline(always)]
    fn read_array<const N: usize>(&mut self) -> Result<[u8; N], WireError> {
        let (array, rest) = self.rest.split_first_chunk::<N>().ok_or(WireError::Truncated)?;
        self.rest = rest;
        Ok(*array)
    }

    #[inline(always)]
    fn read_varint(&mut self) -> Result<u64, WireError> {
        // Nearly all tags and lengths take one byte or two.
        let (number, rest) = match self.rest {
            [only @ ..0x80, rest @ ..] => (u64::from(*only), rest),
            [low, high @ ..0x80, rest @ ..] => (u64::from(low & 0x7f) | u64::from(*high) << 7, rest),
            bytes => long_varint(bytes)?,
        };
        self.rest = rest;
        Ok(number)
    }
}

/// The varint at the start of the bytes, and those after it.
pub fn long_varint(bytes: &[u8]) -> Result<(u64, &[u8]), WireError> {
    let mut number = 0_u64;
    for (index, &byte) in bytes.iter().take(10).enumerate() {
        if index == 9 && byte > 1 {
            return Err(WireError::Varint);
        }
        number |= u64::from(byte & 0x7f) << (7 * index);
        if byte < 0x80 {
            return Ok((number, &bytes[index + 1..]));
        }
    }
    Err(if bytes.len() < 10 { WireError::Truncated } else { WireError::Varint })
}

impl<'a> Iterator for Fields<'a> {
    type Item = Result<Field<'a>, WireError>;

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() {
            return None;
        }
        let field = self.read();
        if field.is_err() {
            self.rest = &[];
        }
        Some(field)
    }
}

/// The messages in the field with this number.
#[inline]
pub(crate) fn repeated(message: &[u8], number: u32) -> impl Iterator<Item = Result<&[u8], WireError>> {
    Fields::new(message).filter_map(move |field| match field {
        Ok(field) => (field.number == number).then(|| field.bytes()),
        Err(error) => Some(Err(error)),
    })
}

/// Bytes that a varint takes.
#[must_use]
pub const fn varint_len(number: u64) -> usize {
    (70 - (number | 1).leading_zeros() as usize) / 7
}

/// Appends a varint.
pub fn put_varint(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// Appends a field of wire type 0.
pub(crate) fn put_number(out: &mut Vec<u8>, field: u32, number: u64) {
    put_varint(out, u64::from(field << 3));
    put_varint(out, number);
}

/// Appends a field of wire type 1.
pub(crate) fn put_fixed64(out: &mut Vec<u8>, field: u32, number: u64) {
    put_varint(out, u64::from(field << 3 | 1));
    out.extend_from_slice(&number.to_le_bytes());
}

/// Appends a field of wire type 5.
pub(crate) fn put_fixed32(out: &mut Vec<u8>, field: u32, number: u32) {
    put_varint(out, u64::from(field << 3 | 5));
    out.extend_from_slice(&number.to_le_bytes());
}

/// Appends a field of wire type 2.
pub fn put_bytes(out: &mut Vec<u8>, field: u32, bytes: &[u8]) {
    put_bytes_header(out, field, bytes.len());
    out.extend_from_slice(bytes);
}

/// Appends the tag and length of a field of wire type 2; its bytes follow.
pub fn put_bytes_header(out: &mut Vec<u8>, field: u32, length: usize) {
    put_varint(out, u64::from(field << 3 | 2));
    put_varint(out, length as u64);
}

/// Starts a nested message whose length is not known yet. Append its fields, then call [`end_message`] with the result.
#[must_use]
pub fn begin_message(out: &mut Vec<u8>, field: u32) -> usize {
    put_bytes_header(out, field, 0);
    out.len()
}

/// Inserts the length of the message that begins at `start`.
pub fn end_message(out: &mut Vec<u8>, start: usize) {
    let length = out.len() - start;
    // One byte is reserved for the length. Most messages need no more.
    let more = varint_len(length as u64) - 1;
    if more > 0 {
        out.resize(out.len() + more, 0);
        out.copy_within(start..start + length, start + more);
    }
    let mut rest = length;
    for byte in &mut out[start - 1..start + more] {
        *byte = rest as u8 | 0x80;
        rest >>= 7;
    }
    out[start + more - 1] &= 0x7f;
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn varints_round_trip(bits: u64, shift in 0..64_u32) {
            let number = bits >> shift;
            let mut bytes = Vec::new();
            put_varint(&mut bytes, number);
            prop_assert_eq!(bytes.len(), varint_len(number));
            prop_assert_eq!(Fields::new(&bytes).read_varint(), Ok(number));
        }

        #[test]
        fn messages_of_any_length_can_be_read(length in prop_oneof![0_usize..300, 16_300_usize..16_500]) {
            let mut out = vec![7; 3];
            let start = begin_message(&mut out, 5);
            out.extend((0..length).map(|byte| byte as u8));
            end_message(&mut out, start);
            let message: Vec<u8> = (0..length).map(|byte| byte as u8).collect();
            let field = Field { number: 5, value: Value::Bytes(&message) };
            prop_assert_eq!(Fields::new(&out[3..]).collect::<Vec<_>>(), [Ok(field)]);
        }

        #[test]
        fn any_bytes_end_without_panic(bytes: Vec<u8>) {
            let fields = Fields::new(&bytes).count();
            prop_assert!(fields <= bytes.len());
        }
    }

    #[test]
    fn errors_end_the_reading() {
        let truncated = [0x0a, 0x05, 1, 2];
        let read: Vec<_> = Fields::new(&truncated).collect();
        assert_eq!(read, [Err(WireError::Truncated)]);
        assert_eq!(Fields::new(&[0x00]).next(), Some(Err(WireError::FieldNumber)));
        assert_eq!(Fields::new(&[0x0b]).next(), Some(Err(WireError::WireType(3))));
        assert_eq!(Fields::new(&[0xff; 11]).next(), Some(Err(WireError::Varint)));
    }
}
