//! Publishes advisories when consumers pause and resume.

use jetstream::timestamp::Timestamp;

use super::Consumers;
use crate::bus::Outgoing;
use crate::replica::Replica;
use crate::replica::advisory::consumer_paused;

impl Consumers {
    /// The end of a consumer's pause; `None` if there is no such consumer.
    pub(super) fn pause_of(&self, name: &str) -> Option<Option<Timestamp>> {
        let delivery = self.delivery(name)?;
        Some(delivery.config().pause_until)
    }

    /// Announces a pause that an update of the consumer caused. `before` is the previous setting.
    pub(super) fn announce_pause(
        &self,
        replica: &Replica,
        name: &str,
        before: Option<Option<Timestamp>>,
        out: &mut Vec<Outgoing>,
    ) {
        let Some(consumer) = self.get(name) else {
            return;
        };
        let until = consumer.delivery.config().pause_until;
        let is_news = match before {
            Some(before) => until != before,
            None => consumer.paused_until.is_some(),
        };
        if is_news {
            out.push(consumer_paused(replica, name, until));
        }
    }

    /// Announces that a consumer resumes because its pause is over.
    pub(super) fn announce_resume(
        &mut self,
        replica: &Replica,
        id: u32,
        now_ns: i64,
        out: &mut Vec<Outgoing>,
    ) {
        if let Some((name, consumer)) = self.all.get_mut(id)
            && let wall_ns = consumer.delivery.wall_ns(now_ns)
            && let Some(until) = consumer.paused_until.take_if(|until| until.0 <= wall_ns)
        {
            out.push(consumer_paused(replica, name, Some(until)));
        }
    }
}
