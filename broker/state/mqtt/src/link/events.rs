//! Events that a connection decodes on its own, so that the link, which all connections share, only sorts them.

use std::ops::Range;

use bytes::Bytes;
use smallvec::SmallVec;

use crate::binary::unpack;
use crate::session::{Delivery, Event, Message, Outcome, QoS};

/// Consecutive events of one connection.
pub struct Events(pub(super) Run);

pub(super) enum Run {
    Other(Box<Event>),
    /// So many with the same outcome.
    Answers(Outcome, usize),
    /// With the frame that has their messages.
    Deliveries(Bytes, PackedDeliveries),
}

pub(super) type PackedDeliveries = SmallVec<PackedDelivery, 1>;

pub(super) struct PackedDelivery {
    /// The place of the packed message in the frame.
    pub body: Range<usize>,
    pub expiry_seconds: Option<u32>,
    pub packet_id: u16,
    pub qos: QoS,
    pub retain: bool,
    pub duplicate: bool,
    pub identifiers: Vec<u32>,
}

impl From<Event> for Events {
    fn from(event: Event) -> Events {
        Events(Run::Other(Box::new(event)))
    }
}

impl Events {
    pub fn decode(self, out: &mut Vec<Event>) {
        match self.0 {
            Run::Other(event) => out.push(*event),
            Run::Answers(outcome, count) => out.extend((0..count).map(|_| Event::Answer(outcome))),
            Run::Deliveries(frame, deliveries) => {
                out.reserve(deliveries.len());
                out.extend(deliveries.into_iter().filter_map(|it| it.decode(&frame)));
            }
        }
    }
}

impl PackedDelivery {
    #[inline]
    fn decode(self, frame: &Bytes) -> Option<Event> {
        let message = Message {
            qos: self.qos,
            retain: self.retain,
            expiry_seconds: self.expiry_seconds,
            ..unpack(&frame[self.body])?
        };
        Some(Event::Deliver(Delivery {
            message: message.map(|part| frame.slice_ref(part)),
            packet_id: self.packet_id,
            duplicate: self.duplicate,
            identifiers: self.identifiers,
        }))
    }
}

/// Passes on the pushes of one frame in order, and joins consecutive deliveries to the same connection.
pub(super) struct Sorter<'a, F> {
    frame: &'a Bytes,
    tell: F,
    connection: u64,
    deliveries: PackedDeliveries,
}

impl<'a, F: FnMut(u64, Events)> Sorter<'a, F> {
    pub fn new(frame: &'a Bytes, tell: F) -> Self {
        Sorter {
            frame,
            tell,
            connection: 0,
            deliveries: SmallVec::new(),
        }
    }

    pub fn deliver(&mut self, connection: u64, delivery: PackedDelivery) {
        if connection != self.connection {
            self.flush();
            self.connection = connection;
        }
        self.deliveries.push(delivery);
    }

    pub fn tell(&mut self, connection: u64, event: Event) {
        self.flush();
        (self.tell)(connection, event.into());
    }

    pub fn flush(&mut self) {
        if !self.deliveries.is_empty() {
            let run = Run::Deliveries(self.frame.clone(), std::mem::take(&mut self.deliveries));
            (self.tell)(self.connection, Events(run));
        }
    }
}
