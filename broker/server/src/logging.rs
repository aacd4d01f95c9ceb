//! Log lines in nats-server's format, `[pid] date time [INF] text`, which users and test harnesses search for.

mod file;
mod syslog;

use std::fmt::{self, Write as _};
use std::io::{self, IsTerminal, Write};
use std::sync::Arc;

use anyhow::Context as _;
use arc_swap::ArcSwap;
use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};
use parking_lot::Mutex;
use settings::options::Logging;
use tracing::field::{Field, Visit};
use tracing::subscriber::Interest;
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::layer::{Context, SubscriberExt};
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt;

use file::LogFile;
use syslog::{Address, Header, Severity, Syslog};
use tracing_subscriber::{Layer, Registry, reload};

/// The log's destination, style and levels. All can change while the server runs.
#[derive(Clone)]
pub struct Log {
    target: Arc<Mutex<Target>>,
    style: Arc<ArcSwap<Style>>,
    levels: reload::Handle<Levels, Registry>,
}

/// A destination that has been opened but is not in use yet.
pub struct Opened(Target);

enum Target {
    Stderr,
    File(LogFile),
    Syslog(Syslog),
}

/// The format of a line.
#[derive(Debug, Clone)]
struct Style {
    time: bool,
    utc: bool,
    colours: bool,
    /// For syslog, which has its own times and levels.
    syslog: Option<Header>,
}

impl Log {
    /// Opens the log file again, after it was moved away.
    pub fn reopen(&self) -> io::Result<()> {
        match &mut *self.target.lock() {
            Target::Stderr | Target::Syslog(_) => Ok(()),
            Target::File(file) => file.reopen(),
        }
    }

    /// Opens the destination of new options, for [`Log::apply`].
    pub fn open(options: &Logging) -> anyhow::Result<Opened> {
        Target::new(options).map(Opened)
    }

    /// Applies new options.
    pub fn apply(&self, options: &Logging, Opened(target): Opened) {
        self.style.store(Arc::new(Style::new(options, &target)));
        *self.target.lock() = target;
        // Without a subscriber, as in a second start in one process, there is nothing to change.
        self.levels
            .modify(|levels| *levels = Levels::new(options))
            .ok();
    }
}

impl Target {
    /// A file takes precedence over remote syslog, and that over local syslog.
    fn new(options: &Logging) -> anyhow::Result<Self> {
        let address = match (&options.file, &options.remote_syslog) {
            (Some(path), _) => {
                let file = LogFile::open(path, options)
                    .with_context(|| format!("log file {} cannot be opened", path.display()))?;
                return Ok(Target::File(file));
            }
            (None, Some(url)) => Address::parse(url)?,
            (None, None) if options.syslog => Address::Local,
            (None, None) => return Ok(Target::Stderr),
        };
        Ok(Target::Syslog(Syslog::open(address)?))
    }
}

impl Style {
    fn new(options: &Logging, target: &Target) -> Self {
        Style {
            time: options.logtime,
            utc: options.logtime_utc,
            colours: matches!(target, Target::Stderr) && io::stderr().is_terminal(),
            syslog: match target {
                Target::Syslog(syslog) => Some(syslog.header()),
                Target::Stderr | Target::File(_) => None,
            },
        }
    }
}

/// The levels enabled in addition to info, warning and error. Debug and trace are independent of each other.
#[derive(Debug, Clone, Copy)]
struct Levels {
    debug: bool,
    trace: bool,
}

impl Levels {
    fn new(options: &Logging) -> Self {
        Levels {
            debug: options.debug,
            trace: options.trace || options.trace_verbose,
        }
    }

    fn has(self, metadata: &Metadata<'_>) -> bool {
        let root = metadata.target().split("::").next().unwrap_or_default();
        let wanted = match *metadata.level() {
            Level::TRACE => self.trace,
            Level::DEBUG => self.debug,
            _ => true,
        };
        wanted && !SILENCED_CRATES.contains(&root)
    }
}

/// Libraries whose logs are meant for their own developers; openraft reports each election as a warning.
const SILENCED_CRATES: [&str; 5] = ["openraft", "rustls", "tokio", "hyper", "mio"];

/// A global filter, not a per-layer one: those drop the event that follows a library's `enabled` check
/// (tokio-rs/tracing issue 2519).
impl<S: Subscriber> Layer<S> for Levels {
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        match self.has(metadata) {
            true => Interest::always(),
            false => Interest::never(),
        }
    }

    fn enabled(&self, metadata: &Metadata<'_>, _: Context<'_, S>) -> bool {
        self.has(metadata)
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(match (self.trace, self.debug) {
            (true, _) => LevelFilter::TRACE,
            (false, true) => LevelFilter::DEBUG,
            (false, false) => LevelFilter::INFO,
        })
    }
}

/// Starts logging as configured.
pub fn start(options: &Logging) -> anyhow::Result<Log> {
    let target = Target::new(options)?;
    let style = Style::new(options, &target);
    let colours = style.colours;
    let (levels, handle) = reload::Layer::new(Levels::new(options));
    let log = Log {
        target: Arc::new(Mutex::new(target)),
        style: Arc::new(ArcSwap::from_pointee(style)),
        levels: handle,
    };
    let lines = tracing_subscriber::fmt::layer()
        .event_format(Lines(log.style.clone()))
        .with_ansi(colours)
        .with_writer(Arc::new(log.clone()));
    // A second start in one process keeps the first one's logging.
    tracing_subscriber::registry()
        .with(levels)
        .with(lines)
        .try_init()
        .ok();
    Ok(log)
}

/// Validates the options without opening the log.
pub fn check(options: &Logging) -> anyhow::Result<()> {
    if let (None, Some(url)) = (&options.file, &options.remote_syslog) {
        Address::parse(url)?;
    }
    Ok(())
}

/// Writes one line at a time.
impl Write for &Log {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        match &mut *self.target.lock() {
            Target::Stderr => io::stderr().write_all(line)?,
            Target::File(file) => file.write(line)?,
            Target::Syslog(syslog) => syslog.write(line),
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct Lines(Arc<ArcSwap<Style>>);

impl<S, N> FormatEvent<S, N> for Lines
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        _: &FmtContext<'_, S, N>,
        mut out: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut fields = Fields::default();
        event.record(&mut fields);
        let style = self.0.load();
        let level = *event.metadata().level();
        if let Some(header) = &style.syslog {
            let severity = match fields.fatal {
                true => Severity::Critical,
                false => level.into(),
            };
            header.write(&mut out, severity, &ZonedDateTime::now())?;
            return writeln!(out, "{fields}");
        }
        let label = match level {
            _ if fields.fatal => ("FTL", 31),
            Level::ERROR => ("ERR", 31),
            Level::WARN => ("WRN", 33),
            Level::INFO => ("INF", 32),
            Level::DEBUG => ("DBG", 36),
            Level::TRACE => ("TRC", 36),
        };
        write!(out, "[{}] ", std::process::id())?;
        if style.time {
            write_time(&mut out, &now(style.utc))?;
        }
        match style.colours {
            true => write!(out, "[\x1b[{}m{}\x1b[0m] ", label.1, label.0)?,
            false => write!(out, "[{}] ", label.0)?,
        }
        writeln!(out, "{fields}")
    }
}

fn write_time(out: &mut impl fmt::Write, now: &ZonedDateTime) -> fmt::Result {
    write!(out, "{} ", now.strftime("%Y/%m/%d %H:%M:%S%.6f"))
}

fn now(utc: bool) -> ZonedDateTime {
    match utc {
        true => Timestamp::now().to_zoned_datetime(TimeZone::UTC),
        false => ZonedDateTime::now(),
    }
}

#[derive(Default)]
struct Fields {
    message: String,
    rest: String,
    fatal: bool,
}

/// Events quote clients, so control characters are escaped: an event is one line. Only the report of a fatal error,
/// which may list several problems of the configuration, keeps its line breaks.
impl fmt::Display for Fields {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = self.message.chars().chain(self.rest.chars());
        text.try_for_each(
            |letter| match letter.is_control() && letter != '\t' && !self.fatal {
                true => write!(f, "{}", letter.escape_default()),
                false => f.write_char(letter),
            },
        )
    }
}

impl Visit for Fields {
    fn record_bool(&mut self, field: &Field, value: bool) {
        match field.name() {
            "fatal" => self.fatal = value,
            _ => self.record_debug(field, &value),
        }
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.record_debug(field, &format_args!("{value}"));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        // Writing to a string cannot fail.
        let _ = match field.name() {
            "message" => write!(self.message, "{value:?}"),
            name => write!(self.rest, " {name}={value:?}"),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_has_six_decimals_and_is_not_rounded() {
        for (now, expected) in [
            ("2026-01-02T03:04:05[UTC]", "2026/01/02 03:04:05.000000 "),
            (
                "2026-01-02T03:04:05.9999999[+01:00]",
                "2026/01/02 03:04:05.999999 ",
            ),
        ] {
            let mut text = String::new();
            write_time(&mut text, &now.parse().unwrap()).unwrap();
            assert_eq!(text, expected);
        }
    }

    #[test]
    fn text_of_a_client_cannot_forge_a_log_line() {
        let fields = Fields {
            message: "a\r\n[INF] b".to_owned(),
            rest: " name=\x1b[2Jü".to_owned(),
            fatal: false,
        };
        assert_eq!(fields.to_string(), r"a\r\n[INF] b name=\u{1b}[2Jü");
    }
}
