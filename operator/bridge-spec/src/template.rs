//! Templates such as `orders.{header.Region|none}.{key}`, which name a subject, topic, key or header value.

use std::borrow::Cow;

/// A value of a message that a template can insert.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Variable {
    /// `{subject}` or `{topic}`: the subject, topic, channel, routing key or path at the source.
    Subject,
    /// `{subject[2]}`, counted from 1.
    Token(usize),
    /// `{subject[2..]}`.
    TokensFrom(usize),
    Key,
    Partition,
    Header(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Literal(String),
    Variable {
        variable: Variable,
        default: Option<String>,
        /// As written, for errors.
        text: String,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Template {
    parts: Vec<Part>,
}

/// The values of one message.
pub trait Values {
    fn subject(&self) -> &[u8];
    fn key(&self) -> Option<&[u8]>;
    fn partition(&self) -> Option<i32>;
    fn header(&self, name: &str) -> Option<&[u8]>;
}

/// The template that a subject, channel or routing key has by default.
pub const SAME_SUBJECT: &str = "{subject}";

impl Template {
    pub fn parse(text: &str) -> Result<Template, String> {
        let mut parts = Vec::new();
        let mut rest = text;
        while !rest.is_empty() {
            let (literal, tail) = rest.split_at(rest.find('{').unwrap_or(rest.len()));
            if literal.contains('}') {
                return Err(format!("{text:?} has a }} without a {{"));
            }
            if !literal.is_empty() {
                parts.push(Part::Literal(literal.to_owned()));
            }
            let Some(tail) = tail.strip_prefix('{') else {
                break;
            };
            let (inner, after) = tail
                .split_once('}')
                .ok_or_else(|| format!("{text:?} has a {{ without a }}"))?;
            let (name, default) = match inner.split_once('|') {
                Some((name, default)) => (name, Some(default.to_owned())),
                None => (inner, None),
            };
            let variable = Variable::parse(name).ok_or_else(|| {
                format!(
                    "{{{inner}}} is unknown; use {{subject}}, {{topic}}, {{subject[N]}}, {{subject[N..]}}, {{key}}, \
                     {{partition}} or {{header.NAME}}, optionally with |DEFAULT"
                )
            })?;
            parts.push(Part::Variable {
                variable,
                default,
                text: name.to_owned(),
            });
            rest = after;
        }
        Ok(Template { parts })
    }

    /// The text, if the template has no variables.
    pub fn constant(&self) -> Option<&str> {
        match self.parts.as_slice() {
            [] => Some(""),
            [Part::Literal(text)] => Some(text),
            _ => None,
        }
    }

    /// The text before the first variable.
    pub fn prefix(&self) -> &str {
        match self.parts.first() {
            Some(Part::Literal(text)) => text,
            _ => "",
        }
    }

    /// Inserts the values as they are.
    pub fn render(&self, values: &impl Values) -> Result<Vec<u8>, String> {
        self.render_with(values, |_, value, out| out.extend_from_slice(value))
    }

    /// Inserts the values percent-encoded, so that none adds a wildcard or white space, and only `{subject}` adds tokens.
    pub fn render_subject(&self, values: &impl Values) -> Result<String, String> {
        let bytes = self.render_with(values, |variable, value, out| {
            encode(value, variable.spans_tokens(), out);
        })?;
        let subject = String::from_utf8_lossy(&bytes).into_owned();
        if subject::is_valid_publish(subject.as_bytes()) {
            Ok(subject)
        } else {
            Err(format!("{subject:?} is not a valid subject"))
        }
    }

    /// A subject filter that matches every result of [`Template::render_subject`].
    pub fn subject_filter(&self) -> String {
        let mut tokens = vec![Some(String::new())];
        let mut spans = false;
        for part in &self.parts {
            match part {
                Part::Literal(text) => {
                    let mut pieces = text.split('.');
                    if let (Some(Some(open)), Some(first)) = (tokens.last_mut(), pieces.next()) {
                        open.push_str(first);
                    }
                    tokens.extend(pieces.map(|piece| Some(piece.to_owned())));
                }
                Part::Variable { variable, .. } => {
                    tokens.pop();
                    spans = variable.spans_tokens();
                    tokens.push(spans.then(|| ">".to_owned()));
                }
            }
            if spans {
                break;
            }
        }
        let tokens: Vec<&str> = tokens
            .iter()
            .map(|token| token.as_deref().unwrap_or("*"))
            .collect();
        tokens.join(".")
    }

    fn render_with(
        &self,
        values: &impl Values,
        insert: impl Fn(&Variable, &[u8], &mut Vec<u8>),
    ) -> Result<Vec<u8>, String> {
        let mut out = Vec::new();
        for part in &self.parts {
            match part {
                Part::Literal(text) => out.extend_from_slice(text.as_bytes()),
                Part::Variable {
                    variable,
                    default,
                    text,
                } => {
                    let value = variable.value(values);
                    let value = match (value.as_deref(), default) {
                        (None | Some([]), Some(default)) => default.as_bytes(),
                        (Some(value), _) => value,
                        (None, None) => return Err(format!("the message has no {{{text}}}")),
                    };
                    insert(variable, value, &mut out);
                }
            }
        }
        Ok(out)
    }
}

impl Variable {
    fn parse(name: &str) -> Option<Variable> {
        if let Some(header) = name.strip_prefix("header.") {
            return (!header.is_empty()).then(|| Variable::Header(header.to_owned()));
        }
        let index = match name {
            "key" => return Some(Variable::Key),
            "partition" => return Some(Variable::Partition),
            "subject" | "topic" => return Some(Variable::Subject),
            _ => name
                .strip_prefix("subject[")
                .or_else(|| name.strip_prefix("topic["))?
                .strip_suffix(']')?,
        };
        let number = |text: &str| text.parse().ok().filter(|number| *number > 0);
        match index.strip_suffix("..") {
            Some(first) => number(first).map(Variable::TokensFrom),
            None => number(index).map(Variable::Token),
        }
    }

    fn spans_tokens(&self) -> bool {
        matches!(self, Variable::Subject | Variable::TokensFrom(_))
    }

    fn value<'a>(&self, values: &'a impl Values) -> Option<Cow<'a, [u8]>> {
        let dot = |byte: &u8| *byte == b'.';
        match self {
            Variable::Subject => Some(values.subject()),
            Variable::Token(number) => values.subject().split(dot).nth(number - 1),
            Variable::TokensFrom(number) => values.subject().splitn(*number, dot).nth(number - 1),
            Variable::Key => values.key(),
            Variable::Header(name) => values.header(name),
            Variable::Partition => {
                return Some(values.partition()?.to_string().into_bytes().into());
            }
        }
        .map(Cow::Borrowed)
    }
}

fn encode(value: &[u8], keep_dots: bool, out: &mut Vec<u8>) {
    let escape = |bytes: &[u8], out: &mut Vec<u8>| {
        for byte in bytes {
            out.extend_from_slice(format!("%{byte:02X}").as_bytes());
        }
    };
    for chunk in value.utf8_chunks() {
        for character in chunk.valid().chars() {
            let mut buffer = [0; 4];
            let bytes = character.encode_utf8(&mut buffer).as_bytes();
            let special = matches!(character, '*' | '>' | '%') || (character == '.' && !keep_dots);
            if special || character.is_control() || character.is_whitespace() {
                escape(bytes, out);
            } else {
                out.extend_from_slice(bytes);
            }
        }
        escape(chunk.invalid(), out);
    }
}
