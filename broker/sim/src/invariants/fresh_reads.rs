//! A replica knows of everything that was acknowledged, or does not answer.

use super::Evidence;

pub fn check(evidence: &Evidence) -> Vec<String> {
    evidence.history.missed.clone()
}
