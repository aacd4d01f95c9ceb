//! Standard output: text for people, or with `-o json` one document at the end.

use std::io;
use std::sync::{Mutex, OnceLock, PoisonError};

use anyhow::Context as _;
use clap::{Args, ValueEnum};
use serde_json::{Map, Value};

/// Set only with `-o json`.
static DOCUMENT: OnceLock<Mutex<Map<String, Value>>> = OnceLock::new();

#[derive(Args, Clone, Copy, Debug)]
pub struct Output {
    /// Output format. With json, the result is one object, also after a failure, and progress goes to standard error.
    #[arg(short, long, global = true, value_name = "FORMAT", default_value = "text", help_heading = None)]
    output: Format,
}

#[derive(ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
enum Format {
    Text,
    Json,
}

/// The options of a command that reports a result.
#[derive(Args, Clone, Debug)]
#[group(skip)]
pub struct Reporting<T: Args> {
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    options: T,
}

impl Output {
    pub fn select(self) {
        if self.output == Format::Json {
            DOCUMENT.get_or_init(Mutex::default);
        }
    }
}

impl<T: Args> Reporting<T> {
    /// Selects the format, and returns the command's own options.
    pub fn select(self) -> T {
        self.output.select();
        self.options
    }
}

pub fn is_json() -> bool {
    DOCUMENT.get().is_some()
}

/// Prints progress, or a remark on the result.
pub fn print(text: impl AsRef<[u8]>) -> anyhow::Result<()> {
    match is_json() {
        true => write(io::stderr().lock(), text.as_ref()),
        false => write(io::stdout().lock(), text.as_ref()),
    }
}

/// Adds the fields of an object to the JSON result.
pub fn record(fields: Value) {
    if let (Some(document), Value::Object(fields)) = (DOCUMENT.get(), fields) {
        document
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .extend(fields);
    }
}

/// Gives a result in the selected format.
pub fn report(text: impl AsRef<[u8]>, fields: Value) -> anyhow::Result<()> {
    record(fields);
    if is_json() { Ok(()) } else { print(text) }
}

/// Prints the JSON result, if that is the format.
pub fn finish(error: Option<&anyhow::Error>) -> anyhow::Result<()> {
    let Some(document) = DOCUMENT.get() else {
        return Ok(());
    };
    let mut document = document.lock().unwrap_or_else(PoisonError::into_inner);
    document.extend(error.map(|error| ("error".to_owned(), format!("{error:#}").into())));
    let text = serde_json::to_string_pretty(&*document)? + "\n";
    write(io::stdout().lock(), text.as_bytes())
}

/// Unlike `print!`, it does not panic when a reader such as `head` has exited.
fn write(mut stream: impl io::Write, text: &[u8]) -> anyhow::Result<()> {
    match stream.write_all(text).and_then(|()| stream.flush()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        written => written.context("cannot write to standard output"),
    }
}
