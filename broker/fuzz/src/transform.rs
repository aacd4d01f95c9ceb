//! A subject transform: source, destination and a subject, separated by zero bytes.

use subject::{Renaming, Transform};

pub fn check(input: &[u8]) {
    let parts: Vec<&[u8]> = input.splitn(3, |byte| *byte == 0).collect();
    let [source, destination, subject] = parts[..] else {
        return;
    };
    let (Ok(source), Ok(destination)) = (str::from_utf8(source), str::from_utf8(destination))
    else {
        return;
    };
    let stored = Transform::stored(source, destination).map(|stored| stored.apply(subject, 1));
    if let Ok(transform) = Transform::new(source, destination) {
        let result = transform.apply(subject, 1);
        assert_eq!(stored.as_ref(), Ok(&result));
        assert_adds_no_whitespace(subject, result.as_deref());
    }
    let renamings = [Renaming::new, Renaming::of_service].map(|new| new(source, destination));
    for renaming in renamings.iter().flatten() {
        assert_adds_no_whitespace(subject, renaming.rename(subject).as_deref());
        let original = renaming.undo(subject);
        assert_adds_no_whitespace(subject, original.as_deref());
        // An importer reaches only what it imported, whatever it calls that.
        if let Some(original) = original.filter(|_| !source.is_empty()) {
            assert!(subject::matches(source.as_bytes(), &original));
        }
    }
}

pub(crate) fn assert_adds_no_whitespace(subject: &[u8], result: Option<&[u8]>) {
    let has_whitespace = |text: &[u8]| text.iter().any(u8::is_ascii_whitespace);
    assert!(has_whitespace(subject) || !result.is_some_and(has_whitespace));
}
