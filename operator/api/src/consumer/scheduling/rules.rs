//! The CEL rules of `scheduling` that are assembled from parts.
//!
//! An API server refuses a CRD if a rule could cost too much for the largest value that the schema allows. It does not know
//! the sizes in the result of `split`. So these rules loop over constant lists of indexes, and compare tokens with `in`,
//! whose cost does not depend on their length.

/// Tokens in the filter of a priority class.
pub(crate) const TOKENS_MAX: usize = 16;
/// Filter subjects of a consumer with `scheduling`.
const FILTERS_MAX: usize = 64;

pub(super) const IS_RATE: &str =
    "self.matches('^([1-9][0-9]{0,5}|1000000)/([1-9][0-9]{0,3})?(ms|s|m|h)$')";
pub(super) const RATE_FORMAT: &str = "a delivery rate must be COUNT/PERIOD, such as 100/1m, with a count from 1 to 1000000 and a period of 1 to 9999 ms, s, m or h";

pub(crate) fn indexes(count: usize) -> String {
    format!("{:?}", Vec::from_iter(0..count))
}

/// Whether a subject matches both token lists `a` and `b`, one of which has at most [`TOKENS_MAX`] tokens.
pub(crate) fn overlap() -> String {
    format!(
        "(size(a) == size(b) || (size(a) < size(b) ? a[size(a) - 1] : b[size(b) - 1]) == '>') \
         && {}.all(i, i >= size(a) || i >= size(b) || a[i] in ['*', '>', b[i]] || b[i] in ['*', '>'])",
        indexes(TOKENS_MAX)
    )
}

fn is_set(spec: &str, field: &str) -> String {
    format!("(has({spec}.scheduling) && has({spec}.scheduling.{field}))")
}

/// For the list of priorities. Each filter overlaps itself.
pub(super) fn priorities_are_disjoint() -> String {
    format!(
        "self.map(p, p.filter.split('.')).all(a, self.map(q, q.filter.split('.')).exists_one(b, {}))",
        overlap()
    )
}

pub(crate) fn filters_are_few() -> String {
    format!(
        "!has(self.scheduling) || !has(self.filterSubjects) || size(self.filterSubjects) <= {FILTERS_MAX}"
    )
}

pub(crate) fn priorities_overlap_filters() -> String {
    format!(
        "!{} || !has(self.filterSubjects) || size(self.filterSubjects) == 0 || size(self.filterSubjects) > {FILTERS_MAX} \
         || self.scheduling.priorities.map(p, p.filter.split('.')).all(a, {}.exists(j, j < size(self.filterSubjects) \
         && [self.filterSubjects[j].split('.')].exists(b, {})))",
        is_set("self", "priorities"),
        indexes(FILTERS_MAX),
        overlap()
    )
}

/// Whether a filter subject ends in `>`, or satisfies `fits`, in which `n` is its number of tokens.
fn some_filter(field: &str, fits: &str) -> String {
    format!(
        "!{} || !has(self.filterSubjects) || size(self.filterSubjects) == 0 \
         || self.filterSubjects.exists(f, f == '>' || f.endsWith('.>') || [size(f.split('.'))].all(n, {fits}))",
        is_set("self", field)
    )
}

pub(crate) fn key_tokens_exist() -> String {
    let fits =
        "!has(self.scheduling.orderBy.tokens) || self.scheduling.orderBy.tokens.all(t, t <= n)";
    some_filter("orderBy", fits)
}

pub(crate) fn tenant_token_exists() -> String {
    some_filter("fairBy", "self.scheduling.fairBy <= n")
}

/// The field is neither added nor removed, and `same` holds for its values `NEW` and `OLD`.
pub(crate) fn unchanged(field: &str, same: &str) -> String {
    let (is_new_set, is_old_set) = (is_set("self", field), is_set("oldSelf", field));
    let same = same
        .replace("NEW", &format!("self.scheduling.{field}"))
        .replace("OLD", &format!("oldSelf.scheduling.{field}"));
    format!("{is_new_set} ? {is_old_set} && ({same}) : !{is_old_set}")
}
