//! Histograms of microseconds, shown in seconds.

use storage::wal::Histogram;

use super::definitions::Definition;
use super::sheet::Sheet;

/// Buckets are powers of two in microseconds; shown are those from 16 µs to 134 s.
const FIRST_BUCKET: usize = 4;
const LAST_BUCKET: usize = 27;
const MICROSECOND: f64 = 1e-6;

pub(super) fn fill(definition: &'static Definition, values: &Histogram, sheet: &mut Sheet) {
    let totals = (values.count, values.sum as f64 * MICROSECOND);
    sheet.put_histogram(definition, &cumulative(values), totals);
}

/// Upper bounds in seconds with the number of values up to each.
fn cumulative(values: &Histogram) -> Vec<(f64, u64)> {
    let mut seen = 0;
    let mut buckets = Vec::new();
    for (power, count) in values.buckets.iter().enumerate().take(LAST_BUCKET + 1) {
        seen += count;
        if power >= FIRST_BUCKET {
            buckets.push(((1_u64 << power) as f64 * MICROSECOND, seen));
        }
    }
    buckets
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_count_everything_up_to_their_bound() {
        let mut values = Histogram::default();
        for microseconds in [1, 16, 17, 1000, 1 << 40] {
            values.record(microseconds);
        }
        let buckets = cumulative(&values);
        assert_eq!(buckets.len(), LAST_BUCKET - FIRST_BUCKET + 1);
        assert_eq!(buckets[0], (16.0 * MICROSECOND, 2));
        assert_eq!(buckets[1].1, 3);
        let last = buckets.last().unwrap();
        assert_eq!(last.1, 4, "what took longer is only in the total");
        assert!(last.0 > 134.0);
    }
}
