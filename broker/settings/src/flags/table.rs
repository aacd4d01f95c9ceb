//! Every flag: its names, what it takes, what it is for. Help is made from this table too.

use std::path::PathBuf;

use super::Parsed;

pub struct Definition {
    pub section: Section,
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

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Section {
    Server,
    Logging,
    JetStream,
    Authorization,
    Tls,
    Cluster,
    Other,
}

impl Section {
    pub const ALL: [Section; 7] = [
        Section::Server,
        Section::Logging,
        Section::JetStream,
        Section::Authorization,
        Section::Tls,
        Section::Cluster,
        Section::Other,
    ];

    pub fn title(self) -> &'static str {
        match self {
            Section::Server => "Server",
            Section::Logging => "Logging",
            Section::JetStream => "JetStream",
            Section::Authorization => "Authorization",
            Section::Tls => "TLS",
            Section::Cluster => "Cluster",
            Section::Other => "Other",
        }
    }
}

use Section::{Authorization, Cluster, JetStream, Logging, Other, Server, Tls};
use Setter::{Number, Switch, Text};

const fn switch(
    section: Section,
    names: &'static [&'static str],
    help: &'static str,
    set: fn(&mut Parsed, bool),
) -> Definition {
    Definition {
        section,
        names,
        value: "",
        help,
        setter: Switch(set),
    }
}

const fn number(
    section: Section,
    names: &'static [&'static str],
    value: &'static str,
    help: &'static str,
    set: fn(&mut Parsed, i64),
) -> Definition {
    Definition {
        section,
        names,
        value,
        help,
        setter: Number(set),
    }
}

const fn text(
    section: Section,
    names: &'static [&'static str],
    value: &'static str,
    help: &'static str,
    set: fn(&mut Parsed, String),
) -> Definition {
    Definition {
        section,
        names,
        value,
        help,
        setter: Text(set),
    }
}

fn path(text: String) -> Option<PathBuf> {
    Some(PathBuf::from(text))
}

pub const TABLE: &[Definition] = &[
    text(
        Server,
        &["a", "addr", "net"],
        "HOST",
        "address to listen on (default: 0.0.0.0)",
        |p, v| {
            p.flags.host = Some(v);
        },
    ),
    number(
        Server,
        &["p", "port"],
        "PORT",
        "client port (default: 4222; -1 for a random port)",
        |p, v| {
            p.flags.port = Some(v);
        },
    ),
    text(
        Server,
        &["n", "name", "server_name"],
        "NAME",
        "server name",
        |p, v| {
            p.flags.server_name = Some(v);
        },
    ),
    text(
        Server,
        &["P", "pid"],
        "FILE",
        "file to write the process ID to",
        |p, v| {
            p.flags.pid_file = path(v);
        },
    ),
    number(
        Server,
        &["m", "http_port"],
        "PORT",
        "HTTP monitoring port",
        |p, v| {
            p.flags.http_port = Some(v);
        },
    ),
    number(
        Server,
        &["ms", "https_port"],
        "PORT",
        "HTTPS monitoring port",
        |p, v| {
            p.flags.https_port = Some(v);
        },
    ),
    text(
        Server,
        &["c", "config"],
        "FILE",
        "configuration file",
        |p, v| {
            p.flags.config_file = path(v).filter(|path| !path.as_os_str().is_empty());
        },
    ),
    switch(
        Server,
        &["t"],
        "validate the configuration and exit",
        |p, v| p.test = v,
    ),
    text(
        Server,
        &["test_reload"],
        "FILE",
        "with -t, also check that the configuration can be reloaded to this file",
        |p, v| p.flags.test_reload = path(v),
    ),
    text(
        Server,
        &["sl", "signal"],
        "SIGNAL[=PID]",
        "signal a running server: ldm, stop, quit, term, reopen or reload; PID may be a pid file",
        |p, v| p.signal = Some(v),
    ),
    text(
        Server,
        &["client_advertise"],
        "HOST:PORT",
        "address to advertise to clients",
        |p, v| p.flags.client_advertise = Some(v),
    ),
    text(
        Server,
        &["ports_file_dir"],
        "DIR",
        "directory for a file that lists the listening ports",
        |p, v| p.flags.ports_file_dir = path(v),
    ),
    text(Logging, &["l", "log"], "FILE", "log file", |p, v| {
        p.flags.log_file = path(v)
    }),
    switch(
        Logging,
        &["T", "logtime"],
        "timestamp log entries (default: true)",
        |p, v| p.flags.logtime = Some(v),
    ),
    switch(
        Logging,
        &["logtime_utc"],
        "use UTC for log timestamps",
        |p, v| p.flags.logtime_utc = Some(v),
    ),
    switch(Logging, &["s", "syslog"], "log to syslog", |p, v| {
        p.flags.syslog = Some(v)
    }),
    text(
        Logging,
        &["r", "remote_syslog"],
        "ADDRESS",
        "remote syslog server address",
        |p, v| {
            p.flags.remote_syslog = Some(v);
        },
    ),
    switch(Logging, &["D", "debug"], "enable debug logging", |p, v| {
        p.flags.debug = Some(v)
    }),
    switch(
        Logging,
        &["V", "trace"],
        "enable protocol tracing",
        |p, v| p.flags.trace = Some(v),
    ),
    switch(
        Logging,
        &["VV"],
        "like -V, including system account traffic",
        |p, v| {
            p.flags.trace = Some(v);
            p.flags.trace_verbose = Some(v);
        },
    ),
    switch(Logging, &["DV"], "-D and -V", |p, v| {
        p.flags.debug = Some(v);
        p.flags.trace = Some(v);
    }),
    switch(Logging, &["DVV"], "-D and -VV", |p, v| {
        p.flags.debug = Some(v);
        p.flags.trace = Some(v);
        p.flags.trace_verbose = Some(v);
    }),
    number(
        Logging,
        &["log_size_limit"],
        "BYTES",
        "rotate the log file at this size",
        |p, v| {
            p.flags.log_size_limit = Some(v);
        },
    ),
    number(
        Logging,
        &["max_traced_msg_len"],
        "BYTES",
        "truncate traced messages to this length",
        |p, v| p.flags.max_traced_msg_len = Some(v),
    ),
    switch(
        JetStream,
        &["js", "jetstream"],
        "enable JetStream",
        |p, v| {
            p.flags.jetstream = Some(v);
        },
    ),
    text(
        JetStream,
        &["sd", "store_dir"],
        "DIR",
        "JetStream storage directory",
        |p, v| {
            p.flags.store_dir = path(v).filter(|path| !path.as_os_str().is_empty());
        },
    ),
    switch(
        JetStream,
        &["import"],
        "import the streams that nats-server has left in the storage directory",
        |p, v| {
            p.flags.import = Some(v);
        },
    ),
    switch(
        JetStream,
        &["import_dry_run"],
        "log the plan of an import and exit",
        |p, v| {
            p.flags.import_dry_run = Some(v);
        },
    ),
    text(
        Authorization,
        &["user"],
        "USER",
        "username required of clients",
        |p, v| {
            p.flags.user = Some(v);
        },
    ),
    text(
        Authorization,
        &["pass"],
        "PASSWORD",
        "password required of clients",
        |p, v| {
            p.flags.pass = Some(v);
        },
    ),
    text(
        Authorization,
        &["auth"],
        "TOKEN",
        "authentication token required of clients",
        |p, v| {
            p.flags.auth = Some(v);
        },
    ),
    switch(Tls, &["tls"], "enable TLS", |p, v| p.flags.tls = Some(v)),
    text(Tls, &["tlscert"], "FILE", "server certificate", |p, v| {
        p.flags.tls_cert = path(v);
    }),
    text(
        Tls,
        &["tlskey"],
        "FILE",
        "private key of the server certificate",
        |p, v| {
            p.flags.tls_key = path(v);
        },
    ),
    Definition {
        section: Tls,
        names: &["tlsverify"],
        value: "",
        help: "enable TLS and require client certificates (mTLS); =optional verifies those presented",
        setter: Setter::OptionalSwitch(|p, v| {
            p.flags.tls_verify = Some(v == Some(true));
            p.flags.tls_verify_optional = v.is_none();
        }),
    },
    text(
        Tls,
        &["tlscacert"],
        "FILE",
        "CA certificates for verifying clients",
        |p, v| {
            p.flags.tls_ca_cert = path(v);
        },
    ),
    text(
        Cluster,
        &["routes"],
        "URL,URL",
        "route URLs of the servers to connect to",
        |p, v| {
            p.flags.routes = Some(v);
        },
    ),
    text(
        Cluster,
        &["cluster", "cluster_listen"],
        "URL",
        "URL to listen on for routes",
        |p, v| {
            p.flags.cluster_listen = Some(v);
        },
    ),
    text(
        Cluster,
        &["cluster_name"],
        "NAME",
        "cluster name",
        |p, v| {
            p.flags.cluster_name = Some(v);
        },
    ),
    switch(
        Cluster,
        &["no_advertise"],
        "do not advertise other servers to clients",
        |p, v| {
            p.flags.no_advertise = Some(v);
        },
    ),
    text(
        Cluster,
        &["cluster_advertise"],
        "HOST:PORT",
        "route address to advertise to other servers",
        |p, v| p.flags.cluster_advertise = Some(v),
    ),
    number(
        Cluster,
        &["connect_retries"],
        "NUMBER",
        "connection retries for discovered (implicit) routes",
        |p, v| p.flags.connect_retries = Some(v),
    ),
    number(
        Other,
        &["profile"],
        "PORT",
        "HTTP profiling port",
        |p, v| {
            p.flags.profile = Some(v);
        },
    ),
    switch(Other, &["h", "help"], "show this help", |p, v| p.help = v),
    switch(Other, &["v", "version"], "show the version", |p, v| {
        p.version = v
    }),
    switch(
        Other,
        &["help_tls"],
        "show the options of a tls block",
        |p, v| p.help_tls = v,
    ),
];
