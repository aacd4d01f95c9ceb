//! The notice that a pull request may have been lost with the server that it was forwarded to.
//!
//! It has the subject and reply subject of that pull. Its payload is a pull that has expired already, so a server that
//! does not know the header answers with status 408 and delivers nothing.

use crate::headers::{self, Builder};

const HEADER: &str = "Weir-Lost-Pull";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LostPull {
    /// Earlier pulls may have the same reply subject.
    pub shares_reply: bool,
}

impl LostPull {
    pub fn to_headers(self) -> Vec<u8> {
        let value = if self.shares_reply { "shared" } else { "only" };
        Builder::new().add(HEADER, value).build()
    }

    pub fn from_headers(block: &[u8]) -> Option<LostPull> {
        headers::get(block, HEADER).map(|value| LostPull {
            shares_reply: value != b"only",
        })
    }
}
