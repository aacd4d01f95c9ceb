//! The notice that a pull request may have been lost with the server that it was forwarded to.
//!
//! It has the subject and reply subject of that pull. Its payload is a pull that has expired already, so a server that
//! does not know the header answers with status 408 and delivers nothing.

use crate::headers::{self, Builder};

const HEADER: &str = "Weir-Lost-Pull";
const RECEIVED: &str = "Weir-Lost-Pull-Received";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LostPull {
    /// Earlier pulls may have the same reply subject.
    pub shares_reply: bool,
    /// Messages that the reader is known to have received since it sent the pull.
    pub received: u64,
}

impl LostPull {
    pub fn to_headers(self) -> Vec<u8> {
        let value = if self.shares_reply { "shared" } else { "only" };
        let builder = Builder::new().add(HEADER, value);
        builder.add_number(RECEIVED, self.received).build()
    }

    pub fn from_headers(block: &[u8]) -> Option<LostPull> {
        headers::get(block, HEADER).map(|value| LostPull {
            shares_reply: value != b"only",
            received: headers::get_number(block, RECEIVED).unwrap_or(0),
        })
    }
}
