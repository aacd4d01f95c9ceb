//! Writes GitHub-flavoured Markdown.

/// Cells are Markdown on one line.
pub fn table<const N: usize>(
    header: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    let line = |cells: [String; N]| {
        let cells = cells.map(|cell| cell.replace('|', "\\|"));
        format!("| {} |\n", cells.join(" | "))
    };
    let rule = format!("{}|\n", "|---".repeat(N));
    let rows: String = rows.into_iter().map(line).collect();
    line(header.map(str::to_owned)) + &rule + &rows
}

pub fn code(text: &str) -> String {
    format!("`{text}`")
}

pub fn code_list<'a>(texts: impl IntoIterator<Item = &'a str>) -> String {
    texts.into_iter().map(code).collect::<Vec<_>>().join(", ")
}

/// Plain text on one line. Only its code spans are taken as markup.
pub fn prose(text: &str) -> String {
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let has_spans = text.matches('`').count().is_multiple_of(2);
    let mut is_code = false;
    let mut escaped = String::new();
    for character in text.chars() {
        if character == '`' && has_spans {
            is_code = !is_code;
        } else if !is_code && "\\`*_[]<&$~".contains(character) {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}

/// The anchor that GitHub gives the first heading with this text.
pub fn anchor(heading: &str) -> String {
    let kept = heading.trim().to_lowercase().replace(' ', "-");
    kept.replace(|c: char| !(c.is_alphanumeric() || c == '-' || c == '_'), "")
}

pub fn heading_link(heading: &str) -> String {
    format!("[{heading}](#{})", anchor(heading))
}

#[test]
fn text_cannot_break_out_of_its_cell() {
    let cell = prose("a | <b> [c](d)\n  `e.*|f` *");
    assert_eq!(
        table(["A"], [[cell]]),
        "| A |\n|---|\n| a \\| \\<b> \\[c\\](d) `e.*\\|f` \\* |\n"
    );
}
