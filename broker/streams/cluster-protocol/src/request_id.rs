//! Identifies an API request on every server that receives it.

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// A fingerprint that all copies of a request share. Its top bit is set, to distinguish it from a proposal's serial number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RequestId(u64);

impl RequestId {
    const MARK: u64 = 1 << 63;

    /// Servers compare these IDs with each other, so the hash must not change between releases.
    pub fn of(parts: &[&[u8]]) -> RequestId {
        let mut hasher = Sha256::new();
        for part in parts {
            hasher.update((part.len() as u64).to_be_bytes());
            hasher.update(part);
        }
        let digest = hasher.finalize();
        RequestId(u64::from_be_bytes(std::array::from_fn(|at| digest[at])) | Self::MARK)
    }

    pub fn from_proposal_number(number: u64) -> Option<RequestId> {
        (number & Self::MARK != 0).then_some(RequestId(number))
    }

    pub fn proposal_number(self) -> u64 {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_serial_number_is_no_request() {
        let request = RequestId::of(&[b"purge"]);
        assert_eq!(request.proposal_number(), 0xdca8_c2b2_d12b_05ab);
        assert_eq!(
            RequestId::from_proposal_number(request.proposal_number()),
            Some(request)
        );
        assert_eq!(RequestId::from_proposal_number(1), None);
    }
}
