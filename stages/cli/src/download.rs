//! Receives an answer in JSON, if there is memory for it. The API's client reads a body of any size, and copies it.

use anyhow::Result;
use reqwest::header::{ACCEPT, HeaderMap};
use reqwest::{StatusCode, Url};
use serde::Deserialize;
use vivace_api::{ApiError, Client, REMOTE_HEADER};
use vivace_model::{ByteSize, ErrorCode, TenantId};

use crate::output::print_with;
use crate::{indented, memory};

/// Memory of an object as a message, in a list that doubles. Large answers consist of small objects, such as samples.
const OBJECT_BYTES: usize = 80;
/// A body of unknown length is in a buffer that doubles, and the allocator keeps the earlier ones for a while.
const GROWING_COPIES: usize = 2;

/// A response with its body.
pub(super) struct Download {
    path: String,
    status: StatusCode,
    headers: HeaderMap,
    body: Vec<u8>,
}

impl Download {
    /// Sends a request as `client` would. It fails with an [`ApiError`], or for lack of memory.
    pub(super) async fn of(http: &reqwest::Client, client: &Client, url: &Url) -> Result<Self> {
        let mut request = http.get(url.clone()).header(ACCEPT, "application/json").timeout(client.timeout);
        if let Some(tenant) = &client.tenant {
            request = request.header(TenantId::HEADER, tenant);
        }
        if !client.remote {
            request = request.header(REMOTE_HEADER, "off");
        }

        let path = url.path().to_owned();
        let failed = |source| ApiError::Transport { path: path.clone(), source };
        let mut response = request.send().await.map_err(failed)?;

        let length = response.content_length().map_or(0, |bytes| ByteSize(bytes).as_usize());
        memory::check("the answer", length)?;

        let mut body = Vec::with_capacity(length);
        while let Some(chunk) = response.chunk().await.map_err(failed)? {
            let bytes = body.len() + chunk.len();
            if bytes > length {
                memory::check("the answer", bytes * GROWING_COPIES)?;
            }
            body.extend_from_slice(&chunk);
        }

        Ok(Self { path, status: response.status(), headers: std::mem::take(response.headers_mut()), body })
    }

    pub(super) fn header(&self, name: &str) -> Option<String> {
        self.headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned())
    }

    /// Turns any status but 200 into [`ApiError::Refused`].
    pub(super) fn error_for_status(self) -> Result<Self, ApiError> {
        if self.status == StatusCode::OK {
            return Ok(self);
        }

        let code = self.header(ErrorCode::HEADER);
        let text = String::from_utf8_lossy(&self.body).trim().to_owned();
        Err(ApiError::Refused { path: self.path, status: self.status, code, text })
    }

    /// Decodes the whole answer, if there is memory for its messages.
    pub(super) fn decode<'a, T: Deserialize<'a>>(&'a self) -> Result<T> {
        let objects = self.body.iter().filter(|byte| **byte == b'{').count();
        memory::check("the answer", self.body.len() + objects * OBJECT_BYTES)?;
        self.parse()
    }

    /// Parses the answer as a type that keeps little of it.
    pub(super) fn parse<'a, T: Deserialize<'a>>(&'a self) -> Result<T> {
        let malformed = |error: serde_json::Error| ApiError::Malformed {
            path: self.path.clone(),
            text: error.to_string(),
        };
        Ok(serde_json::from_slice(&self.body).map_err(malformed)?)
    }

    /// Prints the answer with line breaks.
    pub(super) fn print(&self) -> Result<()> {
        let json = self.parse()?;
        print_with(|out| indented::write(out, json))
    }
}
