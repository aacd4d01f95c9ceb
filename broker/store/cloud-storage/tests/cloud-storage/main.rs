//! Every store here has explicit keys or a loopback metadata endpoint, and none of the process's
//! environment, so that no request leaves the machine.

mod clouds;
mod mock;

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use tokio_rustls::TlsAcceptor;

use self::mock::{Bucket, Request, Server, response};
use cloud_storage::{Environment, Keys, Options, Store};

const PREFIXES: [&str; 6] = ["", "some/prefix/", "zürich", "a~b%20#[c]*", "a b+c", "x//y"];

fn options(prefix: &str, endpoint: &str) -> Options {
    Options {
        url: format!("s3://bucket/{prefix}"),
        endpoint: Some(endpoint.to_owned()),
        region: Some("r".to_owned()),
        keys: Some(Keys {
            id: "testid".to_owned(),
            secret: "testsecret".to_owned(),
        }),
        ca_file: None,
        environment: Environment::default(),
        retry_for: None,
        sends_checksums: false,
    }
}

async fn names(store: &Store, folder: &str) -> Vec<String> {
    let objects = store.list(folder).await.unwrap();
    objects.into_iter().map(|object| object.name).collect()
}

/// Uses every operation, and leaves the store empty.
async fn exercise(options: &Options) {
    let store = Store::open(options).unwrap();
    let content = Bytes::from(vec![7; 10_000]);
    let all = ["n/1/a", "n/1/b", "n/10/c", "n/ö%41*/d"];
    for name in all {
        store.put(name, content.clone()).await.unwrap();
    }
    assert_eq!(store.get(all[3]).await.unwrap(), content);
    assert_eq!(names(&store, "").await, all, "{}", options.url);
    assert_eq!(names(&store, "n/1").await, all[..2]);
    assert_eq!(store.list("n").await.unwrap()[0].size, 10_000);
    assert_eq!(store.folders("n").await.unwrap(), ["1", "10", "ö%41*"]);
    for name in all.into_iter().chain(["n/1/a"]) {
        store.delete(name).await.unwrap();
    }
    assert_eq!(
        store.get("n/1/a").await.unwrap_err().kind(),
        ErrorKind::NotFound
    );
    assert_eq!(store.list("").await.unwrap(), []);
}

async fn put(options: &Options) -> Result<(), String> {
    let store = Store::open(options).map_err(|error| error.to_string())?;
    let stored = store.put("a", Bytes::from("content")).await;
    stored.map_err(|error| error.to_string())
}

/// A TLS server with a certificate of its own, and the file that makes clients trust it.
fn private_ca(dir: &Path) -> (Option<TlsAcceptor>, PathBuf) {
    let names = ["s3.invalid".to_owned(), "127.0.0.1".to_owned()];
    let issued = rcgen::generate_simple_self_signed(names).unwrap();
    let file = dir.join("ca.pem");
    std::fs::write(&file, issued.cert.pem()).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let key = issued.signing_key.serialize_der().try_into().unwrap();
    let config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![issued.cert.der().clone()], key);
    (Some(Arc::new(config.unwrap()).into()), file)
}

async fn redirect_to(target: String) -> Server {
    Server::start(None, move |request| {
        let head = format!(
            "307 Temporary Redirect\r\nlocation: {target}{}",
            request.target
        );
        response(&head, "")
    })
    .await
}

#[tokio::test]
async fn a_directory_is_a_store() {
    let dir = tempfile::tempdir().unwrap();
    exercise(&Options::new(format!(
        "file://{}/new/zürich",
        dir.path().display()
    )))
    .await;
}

#[tokio::test]
async fn any_prefix_is_used_as_written() {
    for prefix in PREFIXES {
        let bucket = Bucket::default();
        let options = options(prefix, &bucket.start(None).await.url());
        exercise(&options).await;
        put(&options).await.unwrap();
        let key = format!("{prefix}/a").replace("//", "/");
        assert_eq!(bucket.keys(), [key.trim_start_matches('/')]);
    }
}

#[tokio::test]
async fn objects_below_an_encoded_prefix_are_still_found() {
    let bucket = Bucket::default();
    for key in ["z%C3%BCrich/n/old", "zürich/n/other"] {
        bucket.objects.lock().insert(key.to_owned(), key.into());
    }
    let store = Store::open(&options("zürich", &bucket.start(None).await.url())).unwrap();
    assert_eq!(store.get("n/old").await.unwrap(), "z%C3%BCrich/n/old");
    assert_eq!(store.get("n/other").await.unwrap(), "zürich/n/other");
    store.put("n/new", Bytes::new()).await.unwrap();
    assert_eq!(names(&store, "n").await, ["n/new", "n/old", "n/other"]);
    store.delete("n/old").await.unwrap();
    store.delete("n/other").await.unwrap();
    assert_eq!(bucket.keys(), ["z%C3%BCrich/n/new"]);
}

#[tokio::test]
async fn a_bucket_policy_may_allow_either_form_of_the_prefix() {
    for allowed in ["zürich/", "z%C3%BCrich/", "elsewhere/"] {
        let bucket = Bucket {
            allowed,
            ..Bucket::default()
        };
        let options = options("zürich", &bucket.start(None).await.url());
        match allowed {
            "elsewhere/" => assert!(put(&options).await.unwrap_err().contains("AccessDenied")),
            _ => exercise(&options).await,
        }
    }
}

#[tokio::test]
async fn a_private_ca_is_trusted_only_when_named() {
    let dir = tempfile::tempdir().unwrap();
    let (tls, file) = private_ca(dir.path());
    let server = Bucket::default().start(tls).await;
    let mut options = options("p", &format!("https://{}", server.address));
    let error = put(&options).await.unwrap_err();
    assert!(error.contains("invalid peer certificate"), "{error}");
    options.environment = Environment::from_iter([("AWS_CA_BUNDLE", file.to_str().unwrap())]);
    put(&options).await.unwrap();
    options.environment = Environment::default();
    options.ca_file = Some(file.clone());
    put(&options).await.unwrap();
    std::fs::write(&file, "text").unwrap();
    let error = put(&options).await.unwrap_err();
    assert!(
        error.contains("ca.pem: it contains no valid PEM"),
        "{error}"
    );
}

#[tokio::test]
async fn http_goes_through_the_proxy() {
    let proxy = Bucket::default().start(None).await;
    let mut options = options("p", "http://s3.invalid");
    let url = format!("http://me:p%40ss@{}", proxy.address);
    options.environment = Environment::from_iter([("HTTP_PROXY", url)]);
    exercise(&options).await;
    assert_eq!(proxy.first().target, "http://s3.invalid/bucket/p/n/1/a");
    assert_eq!(
        proxy.first().header("proxy-authorization"),
        "Basic bWU6cEBzcw=="
    );
}

#[tokio::test]
async fn https_is_tunnelled_through_the_proxy() {
    let dir = tempfile::tempdir().unwrap();
    let (tls, file) = private_ca(dir.path());
    let server = Bucket::default().start(tls).await;
    let proxy = Server::tunnel(server.address).await;
    let mut options = options("p", "https://s3.invalid");
    options.ca_file = Some(file);
    let url = format!("me:p%40ss@{}", proxy.address);
    options.environment = Environment::from_iter([("https_proxy", url)]);
    put(&options).await.unwrap();
    assert_eq!(proxy.first().target, "s3.invalid:443");
    assert_eq!(
        proxy.first().header("proxy-authorization"),
        "Basic bWU6cEBzcw=="
    );
    assert_eq!(server.first().header("proxy-authorization"), "");
}

#[tokio::test]
async fn redirects_are_followed_with_a_new_signature() {
    let server = Bucket::default().start(None).await;
    let front = redirect_to(server.url()).await;
    exercise(&options("p", &front.url())).await;
    let (before, after) = (front.first(), server.first());
    assert!(after.header("authorization").contains("Credential=testid/"));
    assert_ne!(
        after.header("authorization"),
        before.header("authorization")
    );
    let digest = |request: &Request| request.header("x-amz-content-sha256").to_owned();
    assert_eq!(digest(&after), digest(&before));
}

#[tokio::test]
async fn bad_redirects_are_explained() {
    let dir = tempfile::tempdir().unwrap();
    let (tls, file) = private_ca(dir.path());
    for (header, expected) in [
        ("location: /bucket/again", "more than 5 redirects"),
        ("location: http://127.0.0.1:1/", "without TLS"),
        ("location: https://127.0.0.1:99999/", "invalid URL"),
        ("x-amz-bucket-region: eu", "the bucket is in region eu"),
    ] {
        let head = format!("301 Moved Permanently\r\n{header}");
        let server = Server::start(tls.clone(), move |_| response(&head, "")).await;
        let mut options = options("p", &format!("https://{}", server.address));
        options.ca_file = Some(file.clone());
        let error = put(&options).await.unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

/// A listener with a full backlog drops further connection attempts.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn an_address_that_drops_packets_hits_the_connect_timeout() {
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let listener = socket.listen(0).unwrap();
    let address = listener.local_addr().unwrap();
    let _queued = tokio::net::TcpStream::connect(address).await.unwrap();
    let mut options = options("p", &format!("http://{address}"));
    options.keys = None;
    options.environment = Environment::from_iter([
        ("AWS_ACCESS_KEY_ID", "testid"),
        ("AWS_SECRET_ACCESS_KEY", "testsecret"),
        ("AWS_METADATA_ENDPOINT", &format!("http://{address}")),
        ("AWS_CONNECT_TIMEOUT", "20ms"),
    ]);
    let error = put(&options).await.unwrap_err();
    assert!(error.contains("client error (Connect)"), "{error}");
}

#[tokio::test]
async fn workload_identities_sign_with_temporary_credentials() {
    let dir = tempfile::tempdir().unwrap();
    let token_file = dir.path().join("token");
    std::fs::write(&token_file, "projected").unwrap();
    let token_file = token_file.to_str().unwrap();
    let issuer = Server::start(None, |request| {
        let json = |id: &str| {
            format!(
                r#"{{"AccessKeyId":"{id}","SecretAccessKey":"s","Token":"session",
                    "Expiration":"2999-01-01T00:00:00Z"}}"#
            )
        };
        let body = match request.target.as_str() {
            "/pod" if request.header("authorization") == "projected" => json("pod"),
            "/latest/api/token" | "/latest/meta-data/iam/security-credentials/" => "r".to_owned(),
            "/latest/meta-data/iam/security-credentials/r" => json("node"),
            _ if request.parameter("WebIdentityToken").as_deref() == Some("projected") => {
                "<R><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>irsa</AccessKeyId>\
                 <SecretAccessKey>s</SecretAccessKey><SessionToken>session</SessionToken>\
                 <Expiration>2999-01-01T00:00:00Z</Expiration></Credentials>\
                 </AssumeRoleWithWebIdentityResult></R>"
                    .to_owned()
            }
            _ => return response("403 Forbidden", ""),
        };
        response("200 OK", body)
    })
    .await;
    let (url, pod_url) = (issuer.url(), format!("{}/pod", issuer.url()));
    let irsa = [
        ("AWS_WEB_IDENTITY_TOKEN_FILE", token_file),
        ("AWS_ROLE_ARN", "role"),
    ];
    let pod = [
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &*pod_url),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", token_file),
    ];
    let endpoints = [
        ("AWS_METADATA_ENDPOINT", &*url),
        ("AWS_ENDPOINT_URL_STS", &*url),
    ];
    for (id, variables) in [("irsa", &irsa[..]), ("pod", &pod[..]), ("node", &[])] {
        let server = Bucket::default().start(None).await;
        let mut options = options("p", &server.url());
        options.keys = None;
        options.environment = endpoints.iter().chain(variables).copied().collect();
        put(&options).await.unwrap();
        let request = server.first();
        assert!(
            request
                .header("authorization")
                .contains(&format!("Credential={id}/"))
        );
        assert_eq!(request.header("x-amz-security-token"), "session");
    }
}

#[test]
fn invalid_locations_are_refused() {
    for (url, endpoint) in [
        ("ftp://b", "http://127.0.0.1:1"),
        ("s3://", "http://127.0.0.1:1"),
        ("s3://a b/c", "http://127.0.0.1:1"),
        ("s3://b", "127.0.0.1:1"),
        ("s3://b", "http://127.0.0.1:99999"),
    ] {
        let mut options = options("", endpoint);
        options.url = url.to_owned();
        assert_eq!(
            Store::open(&options).unwrap_err().kind(),
            ErrorKind::InvalidInput
        );
    }
}

/// The server verifies signatures, which the mock does not.
#[tokio::test]
#[ignore = "needs an S3 server: .ci/full s3"]
async fn a_real_server_accepts_every_prefix_and_redirected_requests() {
    let endpoint = std::env::var("WEIR_TEST_S3").expect("WEIR_TEST_S3 names the server");
    let front = redirect_to(endpoint.clone()).await;
    for prefix in PREFIXES {
        exercise(&options(prefix, &endpoint)).await;
        exercise(&options(prefix, &front.url())).await;
    }
    put(&options("z%C3%BCrich", &endpoint)).await.unwrap();
    let store = Store::open(&options("zürich", &endpoint)).unwrap();
    assert_eq!(store.get("a").await.unwrap(), "content");
    store.delete("a").await.unwrap();
    assert_eq!(store.list("").await.unwrap(), []);

    let mut wrong = options("p", &endpoint);
    wrong.keys.as_mut().unwrap().secret.push('x');
    let error = put(&wrong).await.unwrap_err();
    assert!(error.contains("SignatureDoesNotMatch"), "{error}");
}

#[tokio::test]
async fn a_missing_bucket_fails_every_operation_as_an_outage() {
    let server = Server::start(None, |_| response("404 Not Found", "")).await;
    let store = Store::open(&options("p", &server.url())).unwrap();
    let outcomes = [
        store.put("a", Bytes::new()).await,
        store.get("a").await.map(drop),
        store.exists("a").await.map(drop),
        store.size("a").await.map(drop),
        store.delete("a").await,
        store.list("").await.map(drop),
        store.folders("").await.map(drop),
    ];
    assert_eq!(
        outcomes.map(|it| it.unwrap_err().kind()),
        [ErrorKind::Other; 7]
    );
}

#[tokio::test]
async fn the_configured_endpoint_wins_over_the_environment() {
    for variable in ["AWS_ENDPOINT", "AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"] {
        let (named, other) = (Bucket::default(), Bucket::default());
        let servers = (named.start(None).await, other.start(None).await);
        let options = Options {
            keys: None,
            environment: Environment::from_iter([
                ("AWS_ACCESS_KEY_ID", "testid"),
                ("AWS_SECRET_ACCESS_KEY", "testsecret"),
                (variable, &*servers.1.url()),
            ]),
            ..options("", &servers.0.url())
        };
        put(&options).await.unwrap();
        assert_eq!((named.keys().len(), other.keys().len()), (1, 0));
    }
}
