//! `weir diff`: shows where the servers differ from the resources.

use api::FieldDiff;
use serde::Deserialize as _;
use serde_json::json;

use crate::kubernetes::{self, Found, Where};

pub async fn run(place: &Where) -> anyhow::Result<()> {
    let all = kubernetes::read(place).await?;
    let with = |field: &str| {
        let values = all.iter().map(|found| (found.id(), &found.status[field]));
        let values = values.filter(|(_, value)| !value.is_null() && **value != json!([]));
        Vec::from_iter(values.map(|(id, value)| json!({"resource": id, field: value})))
    };
    crate::output::report(
        diff(&all),
        json!({"drift": with("diff"), "unmanaged": with("unmanaged")}),
    )
}

/// A paragraph for each resource that differs, with the reason why it does.
fn diff(all: &[Found]) -> String {
    let differ = all.iter().filter_map(|found| {
        let fields = Vec::<FieldDiff>::deserialize(&found.status["diff"]).ok()?;
        let lines: String = fields.iter().map(|field| format!("  {field}\n")).collect();
        (!lines.is_empty()).then(|| format!("{}\n{lines}", found.why()))
    });
    let mut text: String = differ.collect();
    // Clients may create streams and consumers, so only what a resource left behind is drift.
    let mut unmanaged = all.iter().flat_map(|found| found.unmanaged().items);
    if text.is_empty() && unmanaged.all(|it| it.former_owner.is_none()) {
        text += "no drift: the servers match all resources\n";
    }
    text + &crate::unmanaged::describe(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_field_is_named() {
        let stream = |diff| Found {
            kind: "Stream",
            namespace: "shop".to_owned(),
            name: "orders".to_owned(),
            spec: json!({}),
            outdated: None,
            unobserved_since: None,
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

        let mut account = Found {
            kind: "Account",
            ..stream(json!([]))
        };
        let left = json!({"name": "stream S", "formerOwner": "Stream/shop/s", "adopt": "a", "remove": "r"});
        account.status["unmanaged"] = json!({"count": 3, "items": [left]});
        assert_eq!(
            diff(&[account]),
            "without a resource\n  Account/shop/orders: stream S, left by Stream/shop/s\n    adopt:  a\n    remove: r\n  Account/shop/orders: 2 more\n"
        );
    }
}
