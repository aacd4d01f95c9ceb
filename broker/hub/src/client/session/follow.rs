//! Messages that may ask to be followed; see [`routing::trace`].

use routing::{
    deliver::Unseen,
    trace::{Arrival, Wish, with_block},
};
use wire::{Error, Field, client::Publish};

use super::Session;

impl Session {
    /// Publishes a message whose headers or account may want it followed.
    #[cold]
    pub(super) fn publish_if_followed(&mut self, publish: &Publish<'_>) {
        match self.wish(publish, publish.message.len()) {
            Wish::Unseen => self.pass_on(publish, Unseen),
            Wish::Followed(trace) => self.pass_on(publish, Some(&trace)),
            Wish::Untraced(block) => {
                let (header_len, message) = with_block(block, publish.payload());
                let publish = Publish {
                    header_len,
                    message: &message,
                    ..*publish
                };
                self.pass_on(&publish, Unseen);
            }
            Wish::Dropped => {}
            Wish::Denied(subject) => {
                let subject = String::from_utf8_lossy(&subject).into_owned();
                self.complain(&Error::PublishDenied { subject });
            }
        }
    }

    /// The next operation is a message too large to be read. Who follows it is told, as far as its headers have arrived.
    #[cold]
    pub(super) fn refuse_too_large(&self, operation: &[u8]) {
        let Some(end) = memchr::memchr(b'\n', operation) else {
            return;
        };
        let (line, message) = operation.split_at(end + 1);
        let words: Vec<&[u8]> = line
            .split(u8::is_ascii_whitespace)
            .filter(|word| !word.is_empty())
            .collect();
        let [verb, subject, .., header_len, size] = words[..] else {
            return;
        };
        let number = |word| std::str::from_utf8(word).ok()?.parse::<usize>().ok();
        let (Some(header_len), Some(size)) = (number(header_len), number(size)) else {
            return;
        };
        let Some(subject) = Field::new(subject).filter(|_| verb.eq_ignore_ascii_case(b"HPUB"))
        else {
            return;
        };
        let header_len = header_len.min(message.len());
        let publish = Publish {
            subject,
            reply: None,
            header_len,
            message: &message[..header_len],
        };
        if let Wish::Followed(trace) = self.wish(&publish, size) {
            trace.refused("maximum payload exceeded".to_owned());
        }
    }

    /// `size` counts headers and payload.
    fn wish(&self, publish: &Publish<'_>, size: usize) -> Wish {
        let Some(sender) = &self.sender else {
            return Wish::Unseen;
        };
        let message = sender.message(publish);
        let arrival = Arrival {
            router: &self.clients.router,
            connection: &self.connection,
            message: &message,
            size,
        };
        arrival.wish(|subject| {
            sender.permissions().can_publish(subject) && sender.authorize(subject, None).is_ok()
        })
    }
}
