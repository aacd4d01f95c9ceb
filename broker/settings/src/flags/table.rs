//! Every flag: its names, what it takes, what it is for. Help is made from this table too.

use std::path::PathBuf;

use super::Parsed;

pub struct Definition {
    pub names: &'static [&'static str],
    /// How help names the value; empty for switches.
    pub value: &'static str,
    pub help: &'static str,
    pub setter: Setter,
}

/// Function pointers do not compare, so this is neither `Debug` nor `PartialEq`.
#[derive(Clone, Copy)]
pub enum Setter {
    Switch(fn(&mut Parsed, bool)),
    /// A switch that may also be `=optional`, which is `None`.
    OptionalSwitch(fn(&mut Parsed, Option<bool>)),
    Number(fn(&mut Parsed, i64)),
    Text(fn(&mut Parsed, String)),
}

use Setter::{Number, Switch, Text};

const fn switch(
    names: &'static [&'static str],
    help: &'static str,
    set: fn(&mut Parsed, bool),
) -> Definition {
    Definition {
        names,
        value: "",
        help,
        setter: Switch(set),
    }
}

const fn number(
    names: &'static [&'static str],
    value: &'static str,
    help: &'static str,
    set: fn(&mut Parsed, i64),
) -> Definition {
    Definition {
        names,
        value,
        help,
        setter: Number(set),
    }
}

const fn text(
    names: &'static [&'static str],
    value: &'static str,
    help: &'static str,
    set: fn(&mut Parsed, String),
) -> Definition {
    Definition {
        names,
        value,
        help,
        setter: Text(set),
    }
}

fn path(text: String) -> Option<PathBuf> {
    Some(PathBuf::from(text))
}

/// The flags by the title of their section in the help.
pub const SECTIONS: &[(&str, &[Definition])] = &[
    ("Server", SERVER),
    ("Logging", LOGGING),
    ("JetStream", JETSTREAM),
    ("Authorization", AUTHORIZATION),
    ("TLS", TLS),
    ("Cluster", CLUSTER),
    ("Other", OTHER),
];

const SERVER: &[Definition] = &[
    text(
        &["a", "addr", "net"],
        "HOST",
        "address to listen on (default: 0.0.0.0)",
        |p, v| p.flags.host = Some(v),
    ),
    number(
        &["p", "port"],
        "PORT",
        "client port (default: 4222; -1 for a random port)",
        |p, v| p.flags.port = Some(v),
    ),
    text(
        &["n", "name", "server_name"],
        "NAME",
        "server name",
        |p, v| p.flags.server_name = Some(v),
    ),
    text(
        &["P", "pid"],
        "FILE",
        "file to write the process ID to",
        |p, v| p.flags.pid_file = path(v),
    ),
    number(
        &["m", "http_port"],
        "PORT",
        "HTTP monitoring port",
        |p, v| p.flags.http_port = Some(v),
    ),
    number(
        &["ms", "https_port"],
        "PORT",
        "HTTPS monitoring port",
        |p, v| p.flags.https_port = Some(v),
    ),
    text(&["c", "config"], "FILE", "configuration file", |p, v| {
        p.flags.config_file = path(v).filter(|path| !path.as_os_str().is_empty())
    }),
    switch(&["t"], "validate the configuration and exit", |p, v| {
        p.test = v
    }),
    text(
        &["test_reload"],
        "FILE",
        "with -t, also check that the configuration can be reloaded to this file",
        |p, v| p.flags.test_reload = path(v),
    ),
    text(
        &["sl", "signal"],
        "SIGNAL[=PID]",
        "signal a running server: ldm, stop, quit, term, reopen or reload; PID may be a pid file",
        |p, v| p.signal = Some(v),
    ),
    text(
        &["client_advertise"],
        "HOST:PORT",
        "address to advertise to clients",
        |p, v| p.flags.client_advertise = Some(v),
    ),
    text(
        &["ports_file_dir"],
        "DIR",
        "directory for a file that lists the listening ports",
        |p, v| p.flags.ports_file_dir = path(v),
    ),
];

const LOGGING: &[Definition] = &[
    text(&["l", "log"], "FILE", "log file", |p, v| {
        p.flags.log_file = path(v)
    }),
    switch(
        &["T", "logtime"],
        "timestamp log entries (default: true)",
        |p, v| p.flags.logtime = Some(v),
    ),
    switch(&["logtime_utc"], "use UTC for log timestamps", |p, v| {
        p.flags.logtime_utc = Some(v)
    }),
    switch(&["s", "syslog"], "log to syslog", |p, v| {
        p.flags.syslog = Some(v)
    }),
    text(
        &["r", "remote_syslog"],
        "ADDRESS",
        "remote syslog server address",
        |p, v| p.flags.remote_syslog = Some(v),
    ),
    switch(&["D", "debug"], "enable debug logging", |p, v| {
        p.flags.debug = Some(v)
    }),
    switch(&["V", "trace"], "enable protocol tracing", |p, v| {
        p.flags.trace = Some(v)
    }),
    switch(
        &["VV"],
        "like -V, including system account traffic",
        |p, v| {
            p.flags.trace = Some(v);
            p.flags.trace_verbose = Some(v);
        },
    ),
    switch(&["DV"], "-D and -V", |p, v| {
        p.flags.debug = Some(v);
        p.flags.trace = Some(v);
    }),
    switch(&["DVV"], "-D and -VV", |p, v| {
        p.flags.debug = Some(v);
        p.flags.trace = Some(v);
        p.flags.trace_verbose = Some(v);
    }),
    number(
        &["log_size_limit"],
        "BYTES",
        "rotate the log file at this size",
        |p, v| p.flags.log_size_limit = Some(v),
    ),
    number(
        &["max_traced_msg_len"],
        "BYTES",
        "truncate traced messages to this length",
        |p, v| p.flags.max_traced_msg_len = Some(v),
    ),
];

const JETSTREAM: &[Definition] = &[
    switch(&["js", "jetstream"], "enable JetStream", |p, v| {
        p.flags.jetstream = Some(v)
    }),
    text(
        &["sd", "store_dir"],
        "DIR",
        "JetStream storage directory",
        |p, v| p.flags.store_dir = path(v).filter(|path| !path.as_os_str().is_empty()),
    ),
    switch(
        &["import"],
        "import the streams that nats-server has left in the storage directory",
        |p, v| p.flags.import = Some(v),
    ),
    switch(
        &["import_dry_run"],
        "log the plan of an import and exit",
        |p, v| p.flags.import_dry_run = Some(v),
    ),
];

const AUTHORIZATION: &[Definition] = &[
    text(&["user"], "USER", "username required of clients", |p, v| {
        p.flags.user = Some(v)
    }),
    text(
        &["pass"],
        "PASSWORD",
        "password required of clients",
        |p, v| p.flags.pass = Some(v),
    ),
    text(
        &["auth"],
        "TOKEN",
        "authentication token required of clients",
        |p, v| p.flags.auth = Some(v),
    ),
];

const TLS: &[Definition] = &[
    switch(&["tls"], "enable TLS", |p, v| p.flags.tls = Some(v)),
    text(&["tlscert"], "FILE", "server certificate", |p, v| {
        p.flags.tls_cert = path(v)
    }),
    text(
        &["tlskey"],
        "FILE",
        "private key of the server certificate",
        |p, v| p.flags.tls_key = path(v),
    ),
    Definition {
        names: &["tlsverify"],
        value: "",
        help: "enable TLS and require client certificates (mTLS); =optional verifies those presented",
        setter: Setter::OptionalSwitch(|p, v| {
            p.flags.tls_verify = Some(v == Some(true));
            p.flags.tls_verify_optional = v.is_none();
        }),
    },
    text(
        &["tlscacert"],
        "FILE",
        "CA certificates for verifying clients",
        |p, v| p.flags.tls_ca_cert = path(v),
    ),
];

const CLUSTER: &[Definition] = &[
    text(
        &["routes"],
        "URL,URL",
        "route URLs of the servers to connect to",
        |p, v| p.flags.routes = Some(v),
    ),
    text(
        &["cluster", "cluster_listen"],
        "URL",
        "URL to listen on for routes",
        |p, v| p.flags.cluster_listen = Some(v),
    ),
    text(&["cluster_name"], "NAME", "cluster name", |p, v| {
        p.flags.cluster_name = Some(v)
    }),
    switch(
        &["no_advertise"],
        "do not advertise other servers to clients",
        |p, v| p.flags.no_advertise = Some(v),
    ),
    text(
        &["cluster_advertise"],
        "HOST:PORT",
        "route address to advertise to other servers",
        |p, v| p.flags.cluster_advertise = Some(v),
    ),
    number(
        &["connect_retries"],
        "NUMBER",
        "connection retries for discovered (implicit) routes",
        |p, v| p.flags.connect_retries = Some(v),
    ),
];

const OTHER: &[Definition] = &[
    number(&["profile"], "PORT", "HTTP profiling port", |p, v| {
        p.flags.profile = Some(v)
    }),
    switch(&["h", "help"], "show this help", |p, v| p.help = v),
    switch(&["v", "version"], "show the version", |p, v| p.version = v),
    switch(&["help_tls"], "show the options of a tls block", |p, v| {
        p.help_tls = v
    }),
];
