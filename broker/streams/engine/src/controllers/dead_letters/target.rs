//! Stores a batch of dead letters on the leader of the target stream. The batch comes from this server or from a peer.

use coordination::Registry;
use jetstream::command::{Action, DeadLetterBatch};
use jetstream::{Answer, ApiError};
use replicas::peer::DeadLetterReceipt;
use replicas::peer::rpc::StoreDeadLetters;
use replicas::replica::Replica;

/// `None` if this server does not lead the target, or does not learn the outcome.
pub(crate) async fn store(
    registry: &Registry,
    request: StoreDeadLetters,
) -> Option<DeadLetterReceipt> {
    let local = registry.get(&request.account, &request.target)?;
    local.leadership()?;
    let (replica, batch) = (&local.replica, request.batch);
    let outcome = match admit(replica, &batch) {
        Ok(()) => replica.request(Action::StoreDeadLetters(batch)).await?,
        Err(error) => Err(error),
    };
    let (through, refused) = match outcome {
        Ok(Answer::DeadLettersStored { through, refused }) => (through, refused),
        Ok(_) => return None,
        Err(error) => (0, Some(error)),
    };
    let error = refused.map(|error| error.description.into_owned());
    Some(DeadLetterReceipt { through, error })
}

/// Checks the limits of the server and the account, as for a publish.
fn admit(replica: &Replica, batch: &DeadLetterBatch) -> Result<(), ApiError> {
    let mut messages = batch.letters.iter().map(|(_, message)| message);
    let checked = messages.try_for_each(replica.message_check());
    checked.map_err(|reason| replica.refusal(reason, batch.letters.len()))
}
