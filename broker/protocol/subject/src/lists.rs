//! Finds overlapping patterns in long lists, without comparing each with each.
//!
//! Both lists are divided by their first token, and only the parts that can match are divided further.

use crate::pattern::{overlaps, split_token};
use crate::work;

/// Up to this many pairs are compared one by one.
const COMPARED_MAX: usize = 256;

/// The positions of a pattern in each list, such that the two [overlap](overlaps).
pub fn overlap_between(
    ours: &[impl AsRef<[u8]>],
    theirs: &[impl AsRef<[u8]>],
) -> Option<(usize, usize)> {
    Search::default().run(rests(ours), rests(theirs))
}

/// The positions of two patterns that overlap, in order. In a list of up to 16, they are the first such pair.
pub fn overlap_within(patterns: &[impl AsRef<[u8]>]) -> Option<(usize, usize)> {
    let search = Search {
        is_one_list: true,
        ..Search::default()
    };
    let (one, other) = search.run(rests(patterns), rests(patterns))?;
    Some((one.min(other), one.max(other)))
}

/// A pattern's position in its list, and the tokens that have not been compared yet.
type Rest<'a> = (usize, Option<&'a [u8]>);

fn rests<S: AsRef<[u8]>>(patterns: &[S]) -> Vec<Rest<'_>> {
    let texts = patterns.iter().map(|pattern| Some(pattern.as_ref()));
    texts.enumerate().collect()
}

/// A list, divided by the next token. The stars and literals are past that token.
#[derive(Default)]
struct Parts<'a> {
    ended: Vec<Rest<'a>>,
    unended: Vec<Rest<'a>>,
    tails: Vec<Rest<'a>>,
    stars: Vec<Rest<'a>>,
    /// Sorted by token.
    literals: Vec<(&'a [u8], Rest<'a>)>,
}

impl<'a> Parts<'a> {
    fn of(mut list: Vec<Rest<'a>>) -> Self {
        work::add(list.len());
        let mut parts = Parts::default();
        for &(at, rest) in &list {
            match rest.map(split_token) {
                None => parts.ended.push((at, rest)),
                Some((b">", _)) => parts.tails.push((at, rest)),
                Some((b"*", after)) => parts.stars.push((at, after)),
                Some((token, after)) => parts.literals.push((token, (at, after))),
            }
        }
        parts.literals.sort_unstable_by_key(|(token, _)| *token);
        list.retain(|(_, rest)| rest.is_some());
        parts.unended = list;
        parts
    }

    fn with_token(&self, token: &[u8]) -> Vec<Rest<'a>> {
        let from = self.literals.partition_point(|(other, _)| *other < token);
        let same = self.literals[from..].iter();
        let same = same.take_while(|(other, _)| *other == token);
        same.map(|(_, rest)| *rest).collect()
    }

    fn all_literals(&self) -> Vec<Rest<'a>> {
        self.literals.iter().map(|(_, rest)| *rest).collect()
    }
}

/// It does not recurse, so a pattern may have any number of tokens.
#[derive(Default)]
struct Search<'a> {
    /// Whether a pattern occurs on both sides, and must not be compared with itself.
    is_one_list: bool,
    undivided: Vec<(Vec<Rest<'a>>, Vec<Rest<'a>>)>,
}

/// The error ends the search with the pair that it has found.
type Searched = Result<(), (usize, usize)>;

impl<'a> Search<'a> {
    fn run(mut self, ours: Vec<Rest<'a>>, theirs: Vec<Rest<'a>>) -> Option<(usize, usize)> {
        let mut searched = self.add(ours, theirs);
        while searched.is_ok() {
            let (ours, theirs) = self.undivided.pop()?;
            searched = self.divide(Parts::of(ours), Parts::of(theirs));
        }
        searched.err()
    }

    fn add(&mut self, ours: Vec<Rest<'a>>, theirs: Vec<Rest<'a>>) -> Searched {
        if ours.len() * theirs.len() <= COMPARED_MAX || ours.len().min(theirs.len()) == 1 {
            return self.compare(&ours, &theirs);
        }
        self.undivided.push((ours, theirs));
        Ok(())
    }

    fn divide(&mut self, ours: Parts<'a>, theirs: Parts<'a>) -> Searched {
        // Any two of these overlap.
        self.compare(&ours.ended, &theirs.ended)?;
        self.compare(&ours.tails, &theirs.unended)?;
        self.compare(&ours.unended, &theirs.tails)?;
        for same in ours.literals.chunk_by(|one, other| one.0 == other.0) {
            let rests = same.iter().map(|(_, rest)| *rest);
            self.add(rests.collect(), theirs.with_token(same[0].0))?;
        }
        self.add(ours.all_literals(), theirs.stars.clone())?;
        self.add(ours.stars, [theirs.all_literals(), theirs.stars].concat())
    }

    fn compare(&self, ours: &[Rest<'a>], theirs: &[Rest<'a>]) -> Searched {
        for &(our_at, our_rest) in ours {
            work::add(theirs.len());
            for &(their_at, their_rest) in theirs {
                let is_overlap = match (our_rest, their_rest) {
                    _ if self.is_one_list && our_at == their_at => false,
                    (Some(ours), Some(theirs)) => overlaps(ours, theirs),
                    (ours, theirs) => ours == theirs,
                };
                if is_overlap {
                    return Err((our_at, their_at));
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Lists that are long enough to be divided several times, and sparse enough that many have no overlap.
    fn patterns() -> impl Strategy<Value = Vec<String>> {
        let pattern = prop_oneof![
            200 => "a\\.[ab*]\\.[a-z]{2}\\.[a-z]",
            4 => "[a*]\\.[ab]\\.[a-z]{2}\\.[*>]",
            1 => "a\\.[ab]",
            1 => "[abc]\\.[a-z]\\.>",
        ];
        proptest::collection::vec(pattern, 0..150)
    }

    proptest! {
        #[test]
        fn it_agrees_with_comparing_each_pair(ours in patterns(), theirs in patterns()) {
            let is_pair = |one: &String, other: &String| overlaps(one.as_bytes(), other.as_bytes());
            let between = ours.iter().any(|one| theirs.iter().any(|other| is_pair(one, other)));
            let found = overlap_between(&ours, &theirs);
            prop_assert_eq!(found.is_some(), between);
            prop_assert!(found.is_none_or(|(one, other)| is_pair(&ours[one], &theirs[other])));

            let has_later = |at: usize| ours[at + 1..].iter().any(|other| is_pair(&ours[at], other));
            let found = overlap_within(&ours);
            prop_assert_eq!(found.is_some(), (0..ours.len()).any(has_later));
            prop_assert!(found.is_none_or(|(one, other)| one < other && is_pair(&ours[one], &ours[other])));
        }
    }

    #[test]
    fn long_lists_cost_about_their_tokens_wherever_their_wildcards_are() {
        const COUNT: usize = 10_000;
        let list =
            |form: &str| Vec::from_iter((0..COUNT).map(|it| form.replace('#', &it.to_string())));
        let lists = ["device.#.events", "*.*.kind#", "site#.*.x", "tail#.a.b.>"].map(list);
        let steps = work::measure(|| {
            assert_eq!(overlap_within(&lists.concat()), None);
            assert_eq!(overlap_between(&lists[1], &lists[2]), None);
        });
        assert!(steps < 100 * COUNT as u64, "{steps}");
    }
}
