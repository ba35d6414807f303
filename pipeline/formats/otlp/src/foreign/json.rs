//! Reads the objects, lists and values of Zipkin's and Jaeger's JSON.
//! Owns: what is accepted: names in any case and with underscores, `null` as absent, numbers as text.

use super::fault::{Fault, Outcome};
use super::memory::Budget;
use super::tags::{Text, Value};
use crate::json::{Converted, Reader};

/// No name of a known member is longer.
const NAME_BYTES_MAX: usize = 24;

/// A cursor over JSON.
pub(super) struct Json<'a> {
    text: &'a [u8],
    pub(super) reader: Reader<'a>,
    /// Elements of lists that were `null`.
    nulls: usize,
}

impl<'a> Json<'a> {
    /// Reserves the memory of strings with escapes, which are copied.
    pub(super) fn new(text: &'a [u8], budget: Budget<'_>) -> Outcome<Self> {
        if text.contains(&b'\\') {
            budget.take(2 * text.len())?;
        }
        Ok(Self { text, reader: Reader::new(text), nulls: 0 })
    }

    /// Checks that all was read, and notes what was repaired.
    pub(super) fn finish(mut self, converted: &mut Converted) -> Outcome {
        (converted.half_characters, converted.nulls) = (self.reader.half_characters, self.nulls);
        match self.reader.peek() {
            None => Ok(()),
            Some(_) => Err(self.reader.error("there is more than the request").into()),
        }
    }

    /// Calls `read` for each member of an object, with its key.
    #[inline]
    pub(super) fn entries(&mut self, mut read: impl FnMut(&mut Self, Text<'a>) -> Outcome) -> Outcome {
        self.reader.expect(b'{')?;
        while self.reader.next_member(b'}')? {
            let key = self.reader.name()?;
            read(self, key)?;
        }
        Ok(())
    }

    /// Calls `read` for each member of an object that is not `null`, with its name in lower case without underscores.
    #[inline]
    pub(super) fn members(&mut self, mut read: impl FnMut(&mut Self, &[u8]) -> Outcome) -> Outcome {
        self.entries(|json, name| {
            if json.reader.take_null() {
                return Ok(());
            }
            let (mut plain, mut length) = ([0; NAME_BYTES_MAX], 0);
            for (to, from) in plain.iter_mut().zip(name.iter().filter(|byte| **byte != b'_')) {
                *to = from.to_ascii_lowercase();
                length += 1;
            }
            read(json, &plain[..length])
        })
    }

    /// Calls `read` for each element of a list that is not `null`.
    #[inline]
    pub(super) fn elements(&mut self, mut read: impl FnMut(&mut Self) -> Outcome) -> Outcome {
        self.reader.expect(b'[')?;
        while self.reader.next_member(b']')? {
            if self.reader.take_null() {
                self.nulls += 1;
            } else {
                read(self)?;
            }
        }
        Ok(())
    }

    pub(super) fn skip(&mut self) -> Outcome {
        Ok(self.reader.skip()?)
    }

    /// A string, or any other value as it is written.
    #[inline]
    pub(super) fn text(&mut self) -> Outcome<Text<'a>> {
        if self.reader.peek() == Some(b'"') {
            return Ok(self.reader.text()?);
        }
        let start = self.reader.position();
        self.skip()?;
        Ok(self.text[start..self.reader.position()].into())
    }

    /// A value that `parse` understands, with or without quotes.
    pub(super) fn parsed<T>(&mut self, name: &str, parse: impl FnOnce(&str) -> Option<T>) -> Outcome<T> {
        let text = self.text()?;
        str::from_utf8(&text).ok().and_then(parse).ok_or_else(|| Fault::cannot_be(name, &text))
    }

    /// A number without its fraction: scripts compute times in floating point.
    pub(super) fn integer(&mut self, name: &str) -> Outcome<i64> {
        let rounded = |text: &str| text.parse::<f64>().ok().filter(|number| number.is_finite());
        self.parsed(name, |text| text.parse().ok().or_else(|| Some(rounded(text)? as i64)))
    }

    /// A value with its type. A whole number is an integer; lists and objects are their text.
    pub(super) fn value(&mut self) -> Outcome<Value<'a>> {
        if matches!(self.reader.peek(), Some(b'"' | b'[' | b'{')) {
            return self.text().map(Value::Text);
        }
        self.parsed("a value", |word| match word {
            "null" => Some(Value::None),
            "true" | "false" => Some(Value::Bool(word == "true")),
            _ => word.parse().ok().map(Value::Int).or_else(|| {
                let number: f64 = word.parse().ok()?;
                let is_whole = number.fract() == 0.0 && number.abs() < i64::MAX as f64;
                Some(if is_whole { Value::Int(number as i64) } else { Value::Double(number) })
            }),
        })
    }
}
