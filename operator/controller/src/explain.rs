//! Formats errors for logs, conditions and Events.

use std::error::Error;

/// Joins an error with its causes. For an API server error, only the message is included.
pub fn chain(error: &(dyn Error + 'static)) -> String {
    let mut texts: Vec<String> = Vec::new();
    let mut next = Some(error);
    while let Some(error) = next {
        // The text of `kube::Error::Api` includes its `Debug` output. A boxed source has a type of its own.
        let boxed = error.downcast_ref::<Box<kube::Error>>().map(AsRef::as_ref);
        if let Some(kube::Error::Api(status)) = boxed.or(error.downcast_ref()) {
            texts.push(status.message.clone());
            break;
        }
        let text = error.to_string();
        // Transparent errors repeat the text of their cause.
        if texts.last().is_none_or(|last| !last.ends_with(&text)) {
            texts.push(text);
        }
        next = error.source();
    }
    texts.join(": ")
}

#[cfg(test)]
mod tests {
    use super::chain;

    #[derive(Debug, thiserror::Error)]
    enum Outer {
        #[error("applying")]
        Apply(#[source] kube::Error),
        #[error("StatefulSet main")]
        Boxed(#[source] Box<kube::Error>),
        #[error(transparent)]
        Same(#[from] std::io::Error),
    }

    #[test]
    fn causes_appear_once_and_api_errors_as_their_message() {
        let status = kube::core::Status::failure("port 1 is taken", "Invalid").with_code(422);
        let refused = Outer::Apply(kube::Error::Api(status.boxed()));
        assert_eq!(chain(&refused), "applying: port 1 is taken");
        let same = Outer::Same(std::io::Error::other("disk full"));
        assert_eq!(chain(&same), "disk full");
    }

    #[test]
    fn boxed_api_errors_have_no_debug_text() {
        let status = kube::core::Status::failure("invalid label", "Invalid").with_code(422);
        let refused = Outer::Boxed(Box::new(kube::Error::Api(status.boxed())));
        assert_eq!(chain(&refused), "StatefulSet main: invalid label");
    }
}
