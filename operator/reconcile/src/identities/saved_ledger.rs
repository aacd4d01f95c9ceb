//! What backups need to know about a ledger. Pure.

use api::ResourceId;

use super::ledger::Ledger;

/// An account's record of credentials, as it is stored.
pub struct SavedLedger(Ledger);

impl SavedLedger {
    /// # Errors
    /// If the ledger is corrupt or of a newer release.
    pub fn decode(bytes: &[u8]) -> Result<SavedLedger, String> {
        Ledger::decode(&String::from_utf8_lossy(bytes)).map(SavedLedger)
    }

    /// The Account that manages or last managed the account.
    pub fn account(&self) -> Option<ResourceId> {
        self.0.account()
    }
}
