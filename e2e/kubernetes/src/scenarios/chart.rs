//! The chart as other tools use it: in an umbrella chart, with Flux's versions, and through `helm template`.

use std::fs;

use anyhow::{Context as _, ensure};
use serde::Deserialize as _;
use serde_json::{Value, json};

use super::Outcome;
use crate::objects::{SOON, wait};
use crate::programs::{helm, kubectl, run};
use crate::world::{RELEASE, SYSTEM, World};

const DIGEST: &str = "sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";
const UNINSTALL_JOBS: &str = "app.kubernetes.io/name=weir";

pub async fn values(world: &mut World) -> anyhow::Result<Outcome> {
    let umbrella = tempfile::tempdir()?;
    let root = umbrella.path().display().to_string();
    let chart = format!("{root}/charts/weir");
    fs::create_dir(format!("{root}/charts"))?;
    run("cp", &["-r", &world.path("charts/weir"), &chart]).await?;
    let version = format!("{}+{}", env!("CARGO_PKG_VERSION"), "5f3a9c1e".repeat(8));
    let mut description: Value =
        serde_yaml::from_str(&fs::read_to_string(format!("{chart}/Chart.yaml"))?)?;
    description["version"] = version.as_str().into();
    let dependency = json!({"name": "weir", "version": version, "condition": "weir.enabled"});
    let values = json!({"global": {"imagePullSecrets": ["shared"]}, "weir": {
        "enabled": true, "fullnameOverride": "messaging", "commonLabels": {"team": "shop"}, "crds": {"enabled": false},
        "image": {"digest": DIGEST}, "imagePullSecrets": [{"name": "own"}], "extraEnv": [{"name": "NO_PROXY", "value": ".svc"}],
        "podSecurityContext": {"runAsUser": 1000}, "networkPolicy": {"ambientMesh": true},
    }});
    for (file, content) in [
        ("charts/weir/Chart.yaml", description),
        (
            "Chart.yaml",
            json!({"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": [dependency]}),
        ),
        ("values.yaml", values),
    ] {
        fs::write(umbrella.path().join(file), content.to_string())?;
    }
    let off = helm(&["template", "shop", &root, "--set", "weir.enabled=false"]).await?;
    ensure!(off.is_empty(), "a disabled subchart renders {off}");
    let rendered = helm(&["template", "shop", &root, "--namespace", SYSTEM]).await?;
    apply(&rendered, &["--dry-run=server"]).await?;
    let documents = serde_yaml::Deserializer::from_str(&rendered).map(Value::deserialize);
    let objects = documents.collect::<Result<Vec<_>, _>>()?;
    for object in objects.iter().filter(|object| object.is_object()) {
        ensure!(
            object["metadata"]["labels"]["team"] == "shop",
            "{object} lacks commonLabels"
        );
    }
    let deployment = objects.iter().find(|object| object["kind"] == "Deployment");
    let deployment = deployment.context("there is no Deployment")?;
    ensure!(
        deployment["metadata"]["name"] == "messaging",
        "{deployment}"
    );
    let pod = deployment["spec"]["template"]["spec"].to_string();
    for part in [
        DIGEST,
        "NO_PROXY",
        "--image-pull-secrets=own,shared",
        "\"runAsUser\":1000",
    ] {
        ensure!(pod.contains(part), "no {part} in {pod}");
    }

    let without_crds = ["--set", "crds.enabled=false,crds.keep=false"];
    let install = ["install", "notes", &chart, "--dry-run=client"];
    let output = helm(&[&install[..], &without_crds].concat()).await?;
    let (_, notes) = output.split_once("NOTES:").context("there are no notes")?;
    ensure!(
        notes.contains("removes only the operator") && notes.contains("--prefix"),
        "{notes}"
    );
    Ok(Outcome::Passed(
        "the API server accepts the chart as a conditional subchart, with a version like Flux's and the usual values".to_owned(),
    ))
}

pub async fn applied_with_kubectl(world: &mut World) -> anyhow::Result<Outcome> {
    let lease = [
        "get",
        "lease",
        RELEASE,
        "-n",
        SYSTEM,
        "-o",
        "jsonpath={.spec.holderIdentity}",
    ];
    let leader = wait(SOON, "the operator leads", async || {
        let holder = kubectl(&lease).await?;
        ensure!(!holder.is_empty(), "the Lease has no holder");
        Ok(holder)
    });
    let leader = leader.await;
    apply(&render(world, &world.image, &[]).await?, &[]).await?;
    let next = render(world, &world.next_image, &[]).await?;
    apply(&next, &["--dry-run=server"]).await?;
    let log = uninstall_job_log().await?;
    ensure!(log.contains("nothing to do"), "the Job logged: {log}");
    let holder = kubectl(&lease).await?;
    ensure!(holder == leader, "the Lease went from {leader} to {holder}");
    Ok(Outcome::Passed(
        "a client-side apply takes all CRDs; the uninstall Job does nothing, and does not block an apply of another image".to_owned(),
    ))
}

/// `helm template`, with the values of the suite's installation.
pub async fn render(world: &World, image: &str, more: &[&str]) -> anyhow::Result<String> {
    let (repository, tag) = image.rsplit_once(':').context("the image has no tag")?;
    let values = format!("replicas=1,image.repository={repository},image.tag={tag}");
    let chart = world.path("charts/weir");
    let template = [
        "template",
        RELEASE,
        &chart,
        "--namespace",
        SYSTEM,
        "--set",
        &values,
        "--set",
        super::install::ITS_SERVERS,
    ];
    helm(&[&template, more].concat()).await
}

pub async fn apply(manifests: &str, more: &[&str]) -> anyhow::Result<String> {
    let file = tempfile::NamedTempFile::new()?;
    fs::write(&file, manifests)?;
    let path = file.path().display().to_string();
    kubectl(&[&["apply", "-f", &path], more].concat()).await
}

/// Waits for the uninstall Job to complete, and deletes it.
pub async fn uninstall_job_log() -> anyhow::Result<String> {
    let in_system =
        async |arguments: &[&str]| kubectl(&[arguments, &["-n", SYSTEM]].concat()).await;
    let job = in_system(&["get", "jobs", "-l", UNINSTALL_JOBS, "-o", "name"]).await?;
    in_system(&["wait", &job, "--for=condition=Complete", "--timeout=120s"]).await?;
    let log = in_system(&["logs", &job]).await?;
    in_system(&["delete", &job]).await?;
    Ok(log)
}
