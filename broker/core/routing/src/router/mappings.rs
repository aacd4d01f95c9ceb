//! Installs the subject mappings of accounts.

use std::sync::Arc;

use super::Router;
use crate::{
    batch,
    mappings::{Mapping, MappingError, Table, compile},
};

impl Router {
    /// Replaces the mappings of an account. If several sources match, a literal one wins, or else the first.
    pub fn set_mappings(&self, account: &str, mappings: &[Mapping]) -> Result<(), MappingError> {
        let cluster = self.cluster_name();
        let cluster = cluster.as_deref();
        let compiled = mappings
            .iter()
            .map(|mapping| compile(mapping, cluster))
            .collect::<Result<Vec<_>, _>>()?;
        let account = self.known_account(account);
        if compiled.is_empty() && account.mappings.compiled.load().is_none() {
            return Ok(());
        }
        let compiled = (!compiled.is_empty()).then(|| Arc::new(Table::new(compiled)));
        account.mappings.compiled.store(compiled);
        let written = (!mappings.is_empty()).then(|| Arc::new(mappings.to_vec()));
        let before = account.mappings.written.swap(written);
        // Count the new mappings before removing the old ones, so that leafnodes keep forwarding the subjects that stay
        // mapped.
        batch::run(|| {
            for mapping in mappings {
                account.count_ingress(mapping.source.as_bytes(), 1);
            }
            for mapping in before.as_deref().into_iter().flatten() {
                account.count_ingress(mapping.source.as_bytes(), -1);
            }
        });
        account.forget_matches();
        Ok(())
    }

    /// Compiles the mappings again after the cluster's name has changed, since destinations can depend on it.
    pub(crate) fn renew_mappings(&self) {
        for account in self.accounts() {
            if let Err(error) = self.set_mappings(account.name(), &account.mappings()) {
                tracing::error!(account = account.name(), %error, "cannot apply subject mappings; keeping the previous ones");
            }
        }
    }
}
