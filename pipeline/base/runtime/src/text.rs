//! Turns the bytes of a file that people write into text, with `encoding_rs`.
//! Guarantee: only a byte order mark selects another encoding than UTF-8, and no character is replaced.

use encoding_rs::UTF_8;

/// A file is in an encoding that Vivace does not read.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line} is neither UTF-8 nor UTF-16 with a byte order mark: save the file as UTF-8")]
pub struct EncodingError {
    line: usize,
}

/// Decodes UTF-8, or UTF-16 with a byte order mark, as PowerShell writes it. The text has no such mark.
///
/// # Errors
/// If the bytes have another encoding.
pub fn decode_text(bytes: &[u8]) -> Result<String, EncodingError> {
    let (text, _, is_malformed) = UTF_8.decode(bytes);

    // UTF-16 without a mark can be valid UTF-8, in which every other character is NUL.
    match text
        .find(|character| character == '\0' || (is_malformed && character == char::REPLACEMENT_CHARACTER))
    {
        Some(at) => Err(EncodingError { line: text[..at].split('\n').count() }),
        None => Ok(text.into_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "# Team\r\nname: Müller \u{fffd}\n";

    fn utf_16(text: &str) -> [Vec<u8>; 2] {
        [u16::to_le_bytes, u16::to_be_bytes].map(|bytes| text.encode_utf16().flat_map(bytes).collect())
    }

    #[test]
    fn utf_8_and_marked_utf_16_are_read() {
        let marked = format!("\u{feff}{TEXT}");
        let [little_endian, big_endian] = utf_16(&marked);

        for bytes in [TEXT.as_bytes(), marked.as_bytes(), little_endian.as_slice(), big_endian.as_slice()] {
            assert_eq!(decode_text(bytes).as_deref(), Ok(TEXT));
        }
    }

    #[test]
    fn other_encodings_are_refused_with_their_line() {
        assert_eq!(decode_text(b"# Team\nname: M\xfcller\n"), Err(EncodingError { line: 2 }));
        assert_eq!(decode_text(b"\xff\xfea\0\n\0\0\xd8"), Err(EncodingError { line: 2 }));

        for unmarked in utf_16("name: Miller") {
            assert_eq!(decode_text(&unmarked), Err(EncodingError { line: 1 }));
        }
    }
}
