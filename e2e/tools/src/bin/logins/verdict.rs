//! Compares what the two servers allowed.

use std::process::ExitCode;

use crate::case::Mode;
use crate::operations::{Allowed, CONNECT};

/// Where Weir refuses what nats-server allows. There is no such list for the reverse.
struct Stricter {
    /// Parts of `mode / case / operation`. Each must match a difference.
    cells: &'static [&'static str],
    reason: &'static str,
}

const STRICTER: &[Stricter] = &[
    Stricter {
        cells: &["/ malformed deny: "],
        reason: "a malformed deny refuses the login; nats-server drops or reinterprets the entry",
    },
    Stricter {
        cells: &["account contents / whitespace in "],
        reason: "whitespace in a subject could split a protocol line",
    },
    Stricter {
        cells: &["/ allow one token / receive a.b.c on a.>"],
        reason: "allowing a.* does not allow messages on a.b.c",
    },
    Stricter {
        cells: &["scoped key / bearer / read jwt in connz"],
        reason: "a JWT is a credential also if its scope makes it a bearer token",
    },
    Stricter {
        cells: &[
            "key / all revoked / connect",
            "scoped key / unknown time zone / connect",
            "version 1 / wrong connection type / connect",
            "version 1 / unknown connection type / connect",
            "version 1 / proxy required / connect",
        ],
        reason: "restrictions apply to callout, scoped and version 1 users as to all others",
    },
];

#[derive(Default)]
pub struct Report {
    modes: usize,
    cases: usize,
    cells: usize,
    failures: usize,
    /// The pattern of each justified difference.
    justified: Vec<&'static str>,
}

impl Report {
    pub fn compare(&mut self, mode: &Mode, nats: &[Allowed], weir: &[Allowed]) {
        self.modes += 1;
        if !nats
            .iter()
            .any(|allowed| allowed.get("publish b") == Some(&true))
        {
            self.fail(
                &mode.name,
                "no client can publish, so the mode tests nothing",
            );
        }
        for ((case, nats), weir) in mode.cases.iter().zip(nats).zip(weir) {
            self.cases += 1;
            self.cells += nats.len();
            let name = format!("{} / {}", mode.name, case.name);
            let admitted = only_in(weir, nats);
            if !admitted.is_empty() {
                self.fail(&name, &format!("ONLY WEIR ALLOWS {}", admitted.join(", ")));
            }
            let mut refused = only_in(nats, weir);
            if case.weir_credentials.is_some() {
                // Weir was not given the credentials that nats-server shows.
                refused.retain(|operation| !operation.ends_with(" in connz"));
            }
            refused.retain(|operation| !self.justify(&format!("{name} / {operation}")));
            if !refused.is_empty() {
                self.fail(
                    &name,
                    &format!("only nats-server allows {}", refused.join(", ")),
                );
            }
        }
    }

    /// Prints the summary. If every mode ran, an exception that was not needed is a failure.
    pub fn finish(mut self, is_complete: bool) -> ExitCode {
        for Stricter { cells, reason } in STRICTER {
            let count = self
                .justified
                .iter()
                .filter(|it| cells.contains(it))
                .count();
            println!("logins: stricter in {count} cells: {reason}");
            for pattern in *cells {
                if is_complete && !self.justified.contains(pattern) {
                    self.fail(pattern, "is listed as stricter, but is not");
                }
            }
        }
        println!(
            "logins: {} modes, {} cases, {} cells: {} failures",
            self.modes, self.cases, self.cells, self.failures
        );
        ExitCode::from(u8::from(self.failures > 0))
    }

    fn justify(&mut self, cell: &str) -> bool {
        let mut patterns = STRICTER.iter().flat_map(|stricter| stricter.cells);
        let pattern = patterns.find(|pattern| cell.contains(**pattern));
        self.justified.extend(pattern);
        pattern.is_some()
    }

    fn fail(&mut self, name: &str, problem: &str) {
        println!("{name}: {problem}");
        self.failures += 1;
    }
}

/// What one server allows and the other does not. A login stands for all that follows from it.
fn only_in<'a>(one: &'a Allowed, other: &Allowed) -> Vec<&'a str> {
    if one[CONNECT] && !other[CONNECT] {
        return vec![CONNECT];
    }
    let only = one
        .iter()
        .filter(|(operation, allowed)| **allowed && other.get(*operation) != Some(&true));
    only.map(|(operation, _)| operation.as_str()).collect()
}
