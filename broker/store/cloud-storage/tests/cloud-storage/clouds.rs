//! Azure Blob Storage, Google Cloud Storage, and AWS profiles.

use std::io::ErrorKind;

use cloud_storage::{Environment, Keys, Options, Store};

use crate::mock::{Bucket, Server, response};
use crate::{PREFIXES, exercise, put};

fn options(url: &str, endpoint: &str, variables: &[(&str, &str)]) -> Options {
    Options {
        endpoint: Some(endpoint.to_owned()),
        environment: Environment::from_iter(variables.iter().copied()),
        ..Options::new(url)
    }
}

/// A service account of the kind that emulators accept. It keeps the client from reading the user's own credentials.
const GOOGLE_TEST_ACCOUNT: (&str, &str) = (
    "GOOGLE_SERVICE_ACCOUNT_KEY",
    r#"{"private_key": "", "private_key_id": "", "client_email": "", "disable_oauth": true}"#,
);

#[tokio::test]
async fn google_keeps_any_prefix() {
    for prefix in PREFIXES {
        let server = Bucket::default().start(None).await;
        exercise(&options(
            &format!("gs://bucket/{prefix}"),
            &server.url(),
            &[GOOGLE_TEST_ACCOUNT],
        ))
        .await;
    }
}

#[tokio::test]
async fn azure_exchanges_the_token_of_a_workload_identity() {
    let dir = tempfile::tempdir().unwrap();
    let token_file = dir.path().join("token");
    std::fs::write(&token_file, "projected").unwrap();
    let issuer = Server::start(None, |request| {
        let form = String::from_utf8_lossy(&request.body);
        match request.target == "/tenant/oauth2/v2.0/token"
            && form.contains("client_assertion=projected")
        {
            true => response(
                "200 OK",
                r#"{"access_token": "exchanged", "expires_in": 3600}"#,
            ),
            false => response("403 Forbidden", ""),
        }
    })
    .await;
    let variables = [
        ("AZURE_CLIENT_ID", "client"),
        ("AZURE_TENANT_ID", "tenant"),
        ("AZURE_FEDERATED_TOKEN_FILE", token_file.to_str().unwrap()),
        // AKS ends it with a slash.
        ("AZURE_AUTHORITY_HOST", &format!("{}/", issuer.url())),
    ];
    let server = Bucket::default().start(None).await;
    put(&options("az://bucket@account/p", &server.url(), &variables))
        .await
        .unwrap();
    assert_eq!(server.first().header("authorization"), "Bearer exchanged");
}

#[tokio::test]
async fn a_missing_bucket_is_not_a_missing_object() {
    let server = Server::start(None, |_| {
        response("404 Not Found", "<Error><Code>NoSuchBucket</Code></Error>")
    })
    .await;
    let variables = [
        GOOGLE_TEST_ACCOUNT,
        ("AZURE_STORAGE_TOKEN", "t"),
        ("AWS_SKIP_SIGNATURE", "true"),
    ];
    let dir = tempfile::tempdir().unwrap();
    let directory = Store::open(&Options::new(format!("file://{}", dir.path().display()))).unwrap();
    drop(dir);
    let buckets = ["s3://b", "gs://b", "az://b@a"]
        .map(|url| Store::open(&options(url, &server.url(), &variables)).unwrap());
    for store in buckets.into_iter().chain([directory]) {
        let error = store.get("a").await.unwrap_err();
        assert_ne!(error.kind(), ErrorKind::NotFound, "{error}");
        assert!(
            error.to_string().contains("is missing or unavailable"),
            "{error}"
        );
    }
}

#[test]
fn settings_of_another_service_are_refused() {
    let keys = Some(Keys {
        id: "other".to_owned(),
        secret: "c2VjcmV0".to_owned(),
    });
    let base = |url| options(url, "http://127.0.0.1:1", &[GOOGLE_TEST_ACCOUNT]);
    for (options, reason) in [
        (
            Options {
                keys: keys.clone(),
                ..base("gs://b")
            },
            "takes no access keys",
        ),
        (
            Options {
                keys,
                ..base("az://c@account")
            },
            "name of the storage account",
        ),
        (
            Options {
                region: Some("r".to_owned()),
                ..base("gs://b")
            },
            "only to s3",
        ),
        (base("az://c"), "Account must be specified"),
        (base("az://c@evil.example"), "invalid URL"),
    ] {
        let error = Store::open(&options).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
}

#[tokio::test]
#[ignore = "needs Azurite: .ci/full s3"]
async fn azurite_accepts_every_prefix() {
    let endpoint = std::env::var("WEIR_TEST_AZURE").expect("WEIR_TEST_AZURE names the server");
    let with_key = |url: &str, secret: &str| Options {
        keys: Some(Keys {
            id: "account".to_owned(),
            secret: secret.to_owned(),
        }),
        ..options(url, &endpoint, &[])
    };
    for prefix in PREFIXES {
        exercise(&with_key(
            &format!("az://bucket@account/{prefix}"),
            "c2VjcmV0",
        ))
        .await;
    }
    let error = put(&with_key("az://bucket", "d3Jvbmc=")).await.unwrap_err();
    assert!(error.contains("AuthorizationFailure"), "{error}");
    let store = Store::open(&with_key("az://absent", "c2VjcmV0")).unwrap();
    let error = store.get("a").await.unwrap_err();
    assert!(
        error.kind() != ErrorKind::NotFound && error.to_string().contains("ContainerNotFound"),
        "{error}"
    );
}

/// `object_store` takes the address of the metadata server only from the process's environment.
#[tokio::test]
#[ignore = "needs GCE_METADATA_HOST and GCE_METADATA_IP on loopback: .ci/full s3"]
async fn google_gets_the_token_of_a_workload_identity() {
    let [host, ip] =
        ["GCE_METADATA_HOST", "GCE_METADATA_IP"].map(|name| std::env::var(name).expect(name));
    assert!(host.starts_with("127.0.0.1:") && ip == host);
    let server = Bucket::default().start(None).await;
    put(&options("gs://bucket/p", &server.url(), &[]))
        .await
        .unwrap();
    assert_eq!(
        server.first().header("authorization"),
        "Bearer from-metadata"
    );
}

#[tokio::test]
async fn the_aws_cli_gives_the_credentials_of_a_profile() {
    let server = Bucket::default().start(None).await;
    let with = |profile, programs| {
        options(
            "s3://bucket/p",
            &server.url(),
            &[("AWS_PROFILE", profile), ("PATH", programs)],
        )
    };
    let mock = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/programs");
    exercise(&with("work", mock)).await;
    let request = server.first();
    assert!(
        request
            .header("authorization")
            .contains("Credential=temporary/")
    );
    assert_eq!(request.header("x-amz-security-token"), "session==");

    let error = put(&with("expired", mock)).await.unwrap_err();
    assert!(
        error.contains("AWS profile expired") && error.contains("run aws sso login"),
        "{error}"
    );
    let error = put(&with("work", "/nonexistent")).await.unwrap_err();
    assert!(error.contains("needs version 2 of the AWS CLI"), "{error}");
}
