//! A column of numbers that is read in place, without decoding it first.
//!
//! ```text
//! count u32 | base u32 | step u32 | width u8 | count residuals of `width` bytes each
//! ```
//!
//! The number at position `i` is `base + step * i + residual[i]`, modulo 2^32. Evenly spaced numbers need no residuals.

const HEADER_BYTES: usize = 13;

#[derive(Clone, Copy)]
pub(super) struct Packed<'a> {
    count: u32,
    base: u32,
    step: u32,
    width: usize,
    residuals: &'a [u8],
}

/// Appends a column.
pub(super) fn put(out: &mut Vec<u8>, values: &[u32]) {
    let step = match values {
        [first, .., last] if values.is_sorted() => (last - first) / (values.len() as u32 - 1),
        _ => 0,
    };
    let deviations = || {
        (0..)
            .zip(values)
            .map(|(at, value)| i64::from(*value) - at * i64::from(step))
    };
    let bounds = deviations().fold((i64::MAX, i64::MIN), |(min, max), deviation| {
        (min.min(deviation), max.max(deviation))
    });
    let (base, max) = if values.is_empty() { (0, 0) } else { bounds };
    let range = max - base;
    let width = ((i64::BITS - range.leading_zeros()).div_ceil(8) as usize).min(size_of::<u32>());
    for field in [values.len() as u32, base as u32, step] {
        out.extend_from_slice(&field.to_le_bytes());
    }
    out.push(width as u8);
    if width == 0 {
        return;
    }
    let start = out.len();
    let end = start + width * values.len();
    out.resize(end + size_of::<u32>(), 0);
    let residuals = &mut out[start..];
    for (at, deviation) in deviations().enumerate() {
        // A copy of constant length is much faster. The next one overwrites its excess.
        let bytes = ((deviation - base) as u32).to_le_bytes();
        residuals[at * width..][..bytes.len()].copy_from_slice(&bytes);
    }
    out.truncate(end);
}

impl<'a> Packed<'a> {
    /// Takes a column off the front of `bytes`.
    #[inline]
    pub(super) fn take(bytes: &mut &'a [u8]) -> Option<Self> {
        let (header, rest) = bytes.split_first_chunk::<HEADER_BYTES>()?;
        let field = |at: usize| {
            u32::from_le_bytes([header[at], header[at + 1], header[at + 2], header[at + 3]])
        };
        let (count, width) = (field(0), usize::from(header[12]));
        let (residuals, rest) = rest.split_at_checked(width.checked_mul(count as usize)?)?;
        *bytes = rest;
        Some(Packed {
            count,
            base: field(4),
            step: field(8),
            width,
            residuals,
        })
    }

    pub(super) fn len(&self) -> u32 {
        self.count
    }

    #[inline]
    pub(super) fn get(&self, at: u32) -> Option<u32> {
        let start = at as usize * self.width;
        let residual = match *self.residuals.get(start..start + self.width)? {
            [] => 0,
            [a] => u32::from(a),
            [a, b] => u32::from_le_bytes([a, b, 0, 0]),
            [a, b, c] => u32::from_le_bytes([a, b, c, 0]),
            [a, b, c, d, ..] => u32::from_le_bytes([a, b, c, d]),
        };
        let line = self.base.wrapping_add(self.step.wrapping_mul(at));
        (at < self.count).then(|| line.wrapping_add(residual))
    }

    /// The numbers at `at` and after it, for a column of boundaries.
    #[inline]
    pub(super) fn range(&self, at: u32) -> Option<std::ops::Range<u32>> {
        Some(self.get(at)?..self.get(at + 1)?)
    }

    /// How many numbers of an ascending column are at most `value`.
    pub(super) fn count_up_to(&self, value: u32) -> u32 {
        let is_within = |at| Ok::<_, std::convert::Infallible>(self.get(at) <= Some(value));
        let Ok(count) = partition_point(0..self.count, is_within);
        count
    }
}

/// The first position of a range for which `is_before` is false, by binary search.
pub(super) fn partition_point<E>(
    mut range: std::ops::Range<u32>,
    mut is_before: impl FnMut(u32) -> Result<bool, E>,
) -> Result<u32, E> {
    while range.start < range.end {
        let middle = range.start + (range.end - range.start) / 2;
        match is_before(middle)? {
            true => range.start = middle + 1,
            false => range.end = middle,
        }
    }
    Ok(range.start)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_column_returns_its_numbers(
            mut values in prop::collection::vec(any::<u32>(), 0..40),
            shift in 0..32u32,
            is_sorted in any::<bool>(),
        ) {
            values.iter_mut().for_each(|value| *value >>= shift);
            if is_sorted {
                values.sort_unstable();
            }
            let mut bytes = Vec::new();
            put(&mut bytes, &values);
            let mut rest = &bytes[..];
            let column = Packed::take(&mut rest).unwrap();
            prop_assert!(rest.is_empty());
            prop_assert_eq!(Vec::from_iter((0..).map_while(|at| column.get(at))), values);
        }
    }

    #[test]
    fn evenly_spaced_numbers_take_only_the_header() {
        let mut bytes = Vec::new();
        put(&mut bytes, &Vec::from_iter((7..70_000).step_by(130)));
        assert_eq!(bytes.len(), HEADER_BYTES);
    }
}
