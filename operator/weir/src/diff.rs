//! `weir diff`: where servers differ from what resources say.

use api::FieldDiff;
use serde::Deserialize as _;

use crate::kubernetes::{self, Found, Where};

pub async fn run(place: &Where) -> anyhow::Result<()> {
    crate::output::print(diff(&kubernetes::read(place).await?))
}

/// A paragraph for each resource that differs, with the reason why it does.
fn diff(all: &[Found]) -> String {
    let differ = all.iter().filter_map(|found| {
        let fields = Vec::<FieldDiff>::deserialize(&found.status["diff"]).ok()?;
        let lines: String = fields.iter().map(|field| format!("  {field}\n")).collect();
        (!lines.is_empty()).then(|| format!("{}\n{lines}", found.why()))
    });
    let differ: String = differ.collect();
    if differ.is_empty() {
        return "no drift: the servers match all resources\n".to_owned();
    }
    differ
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_field_is_named() {
        let stream = |diff| Found {
            kind: "Stream",
            namespace: "shop".to_owned(),
            name: "orders".to_owned(),
            spec: json!({}),
            outdated: None,
            status: json!({
                "conditions": [{"type": "Ready", "reason": "ApprovalNeeded", "message": "m"}],
                "diff": diff,
            }),
        };
        let field = json!([{"field": "limits.maxAge", "observed": "1d", "desired": "2d"}]);
        let line = FieldDiff::deserialize(&field[0]).unwrap().to_string();
        assert!(line.starts_with("limits.maxAge"), "{line}");
        assert_eq!(
            diff(&[stream(field), stream(json!([]))]),
            format!("Stream/shop/orders: ApprovalNeeded: m\n  {line}\n")
        );
        assert!(diff(&[stream(json!([]))]).starts_with("no drift"));
    }
}
