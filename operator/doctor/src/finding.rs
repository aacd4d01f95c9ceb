//! The results of the checks, and their text for a terminal.

use std::fmt;

use serde::Serialize;

use crate::text::{counted, printable, sentence};
use crate::{Check, Severity};

#[derive(Clone, Debug, Serialize)]
pub struct Finding {
    pub severity: Severity,
    pub check: Check,
    /// Such as `broker main-1` or `consumer ORDERS > billing`.
    pub object: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stream: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consumer: Option<String>,
    /// A few words.
    pub title: String,
    pub evidence: String,
    pub remedy: String,
    /// A page of the manual, relative to the repository's root.
    pub runbook: String,
    /// Distinguishes the findings of one check on one object.
    #[serde(skip)]
    pub(crate) key: String,
    #[serde(skip)]
    pub(crate) is_note: bool,
}

#[derive(Clone, Debug, Default, Serialize)]
pub struct Diagnosis {
    /// What is wrong now, the worst first.
    pub findings: Vec<Finding>,
    /// Problems that are over, are expected to end by themselves, or may be intended.
    pub notes: Vec<Finding>,
    /// The number of findings and notes that were left out because their check has too many.
    pub omitted: usize,
    /// What could not be examined, and why.
    pub unseen: Vec<String>,
    /// The brokers that responded.
    pub brokers: Vec<String>,
}

impl Finding {
    pub(crate) fn new(
        check: Check,
        object: String,
        title: impl Into<String>,
        evidence: impl Into<String>,
    ) -> Finding {
        Finding {
            severity: check.severity(),
            check,
            object,
            account: None,
            stream: None,
            consumer: None,
            title: title.into(),
            evidence: evidence.into(),
            remedy: check.remedy().to_owned(),
            runbook: check.runbook().to_owned(),
            key: String::new(),
            is_note: false,
        }
    }

    pub(crate) fn in_account(mut self, account: &str) -> Finding {
        self.account = Some(account.to_owned()).filter(|it| !it.is_empty());
        self
    }

    pub(crate) fn keyed(mut self, key: &str) -> Finding {
        key.clone_into(&mut self.key);
        self
    }

    pub(crate) fn with_remedy(mut self, remedy: Option<&str>) -> Finding {
        self.remedy = remedy.map_or(self.remedy, sentence);
        self
    }

    pub(crate) fn note_if(mut self, is_note: bool) -> Finding {
        self.is_note |= is_note;
        self
    }

    fn write(&self, label: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let subject = match (&self.account, self.object.as_str()) {
            (Some(account), ACCOUNT) => format!("account {account}"),
            (Some(account), object) => format!("{object} of account {account}"),
            (None, object) => object.to_owned(),
        };
        writeln!(
            f,
            "{label:<9} {}: {}",
            printable(&subject),
            printable(&self.title)
        )?;
        writeln!(f, "  evidence: {}", printable(&self.evidence))?;
        writeln!(f, "  remedy:   {}", printable(&self.remedy))?;
        writeln!(f, "  runbook:  {}\n", self.runbook)
    }
}

/// The object of a finding about an account as a whole.
pub(crate) const ACCOUNT: &str = "account";

impl fmt::Display for Diagnosis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for finding in &self.findings {
            let label = match finding.severity {
                Severity::Critical => "CRITICAL",
                Severity::Warning => "WARNING",
            };
            finding.write(label, f)?;
        }
        self.notes
            .iter()
            .try_for_each(|note| note.write("note", f))?;
        if self.omitted > 0 {
            writeln!(f, "{} more of the same kinds are not listed.", self.omitted)?;
        }
        for unseen in &self.unseen {
            writeln!(f, "Not examined: {}", printable(unseen))?;
        }
        let problems = match self.findings.len() {
            0 if self.unseen.is_empty() => "No problems found".to_owned(),
            0 => "No problems found in what was examined".to_owned(),
            count => format!("{} found", counted(count as u64, "problem")),
        };
        match self.brokers.len() {
            0 => writeln!(f, "{problems}."),
            count => writeln!(
                f,
                "{problems}; {} answered.",
                counted(count as u64, "broker")
            ),
        }
    }
}
