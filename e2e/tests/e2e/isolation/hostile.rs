//! Values for the fields that clients control: arbitrary bytes, mixed with pieces that mean something to a server.

use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};

/// The payload of a message that exists only if text was taken for protocol.
pub const FORGED: &str = "forged";
/// The user whom forged headers name.
pub const IMPOSTOR: &str = "impostor";

pub struct Hostile<'a> {
    pub rng: &'a mut StdRng,
    /// The sender's account, and another one.
    pub own: &'a str,
    pub victim: &'a str,
}

impl Hostile<'_> {
    pub fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices.choose(self.rng).unwrap().clone()
    }

    fn bytes(&mut self) -> Vec<u8> {
        let len = self.rng.random_range(0..6);
        let byte = |_| match self.rng.random_bool(0.3) {
            true => self.pick(b"\0\x01\r\n\t\x0c .*>@+|:\"{$%"),
            false => self.rng.random(),
        };
        (0..len).map(byte).collect()
    }

    /// An argument of the client's own control line, so without what would end it there.
    pub fn argument(&mut self, prefix: &str) -> Vec<u8> {
        let mut text = prefix.as_bytes().to_vec();
        if self.rng.random_bool(0.5) {
            text.extend(
                self.bytes()
                    .into_iter()
                    .filter(|byte| !b" \t\n".contains(byte)),
            );
        }
        if self.rng.random_bool(0.5) {
            text.push(self.pick(b"\x01\x01\0\x02@|"));
            let purge = format!("$JS.API.ACCOUNT.PURGE.{}", self.victim);
            text.extend(
                self.pick(&["c.x.s", "a.y.s", "$JS.API.STREAM.DELETE.LOG", &purge])
                    .bytes(),
            );
        }
        text
    }

    /// A string in JSON or a header, which can hold anything.
    pub fn text(&mut self) -> String {
        let (victim, size) = (self.victim, FORGED.len());
        let start = self.pick(&["j", "{{", "j.{{", "{{wildcard(1)}}"]);
        let middle = match self.rng.random_range(0..7) {
            0 | 1 => format!("j 0\r\n\r\nRMSG {victim} j {size}\r\n{FORGED}\r\nRMSG {victim} j"),
            2 => format!("j\r\nRMSG {victim} j {size}\r\n{FORGED}\r\nRS+ {victim} j"),
            3 => format!("j all 0\r\n\r\nMSG j all {size}\r\n{FORGED}\r\nMSG j"),
            4 => "j".repeat(self.pick(&[4_000, 70_000])),
            _ => String::from_utf8_lossy(&self.bytes()).into_owned(),
        };
        format!("{start}{middle}{}", self.pick(&["", "", "}", "}}"]))
    }

    pub fn headers(&mut self) -> Vec<u8> {
        let mut block = match self.rng.random_range(0..8) {
            0..3 => return Vec::new(),
            3 => return self.bytes(),
            4 => b"NATS/1.0 409 Consumer Deleted\r\n".to_vec(),
            _ => b"NATS/1.0\r\n".to_vec(),
        };
        let who = format!(r#"{{"acc":"{}","user":"{IMPOSTOR}"}}"#, self.victim);
        for _ in 0..self.rng.random_range(1..4) {
            let lines = [
                format!("Nats-Request-Info: {who}").into_bytes(),
                format!("nats-request-info : {who}").into_bytes(),
                format!("Nats-Trace-Dest: trace.{}\r\nA: b", self.own).into_bytes(),
                format!("Nats-Trace-Origin-Account: {}", self.victim).into_bytes(),
                self.argument("Nats-Trace-Hop: "),
                self.bytes(),
            ];
            block.extend(self.pick(&lines));
            block.extend(self.pick(&["\r\n", "\r\n", "\r\n", "\n"]).bytes());
        }
        block.extend(b"\r\n");
        block
    }
}
