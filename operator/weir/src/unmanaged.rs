//! Lists the streams, consumers and accounts without a resource, for `weir status` and `weir diff`.

use crate::kubernetes::Found;

pub fn describe(all: &[Found]) -> String {
    let mut text = String::new();
    for (holder, list) in all.iter().map(|found| (found, found.unmanaged())) {
        for item in &list.items {
            let origin = item
                .former_owner
                .as_ref()
                .map_or("created by a client".to_owned(), |it| {
                    format!("left by {it}")
                });
            text += &format!("  {}: {}, {origin}\n", holder.id(), printable(&item.name));
            text += &format!(
                "    adopt:  {}\n    remove: {}\n",
                item.adopt,
                printable(&item.remove)
            );
        }
        let omitted = list.count.saturating_sub(list.items.len() as u64);
        if omitted > 0 {
            text += &format!("  {}: {omitted} more\n", holder.id());
        }
    }
    match text.is_empty() {
        true => text,
        false => format!("without a resource\n{text}"),
    }
}

/// Replaces control characters, because clients choose the names.
fn printable(text: &str) -> String {
    text.replace(char::is_control, "\u{fffd}")
}
