//! `weir access`: what a user can reach, and whether every broker has applied a withdrawal.
//!
//! `place` finds the brokers and the user, and `survey` makes the requests. `rollout`, `reach`, `scope` and `text` are pure.

mod place;
mod reach;
mod rollout;
mod scope;
mod survey;
mod text;

use std::time::{Duration, SystemTime};

use anyhow::{bail, ensure};
use clap::Args;
use diagnostics::access::Report;
use identity::jwt::{AccountClaims, UserClaims};
use identity::nkey::Kind;
use serde_json::json;
use tokio::time::Instant;

use crate::output;
use place::{Name, Place};
use rollout::{Expectation, Rollout, Standing, Target};

/// The pause between two checks with `--wait`.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Args, Clone, Debug)]
pub struct Options {
    /// Name of a User, or the path of a credentials or JWT file.
    #[arg(value_name = "USER", required_unless_present = "account")]
    name: Option<String>,
    /// Check only the brokers, for this Account: its name or public key.
    #[arg(long, value_name = "ACCOUNT", conflicts_with = "name")]
    account: Option<String>,
    /// Also require that every broker refuses the user, or all users of the account.
    #[arg(long)]
    revoked: bool,
    /// Repeat the check until it passes, for 60 seconds or as many as given.
    #[arg(long, value_name = "SECONDS", num_args = 0..=1, require_equals = true, default_missing_value = "60")]
    wait: Option<u32>,
    #[command(flatten)]
    location: place::Location,
}

pub async fn run(options: &Options) -> anyhow::Result<()> {
    let name = match (&options.name, &options.account) {
        (Some(user), _) => Name::of_user(user),
        (None, Some(account)) => Name::Account(account),
        (None, None) => bail!("name a user, or pass --account"),
    };
    let place = Place::open(&options.location, name).await?;
    let mut target = place.target(name).await?;
    let deadline = Instant::now() + Duration::from_secs(options.wait.unwrap_or(0).into());
    let (rollout, reports) = loop {
        let (rollout, reports) = check(&place, &target, options.revoked).await?;
        if rollout.is_applied || Instant::now() >= deadline {
            break (rollout, reports);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        // A User that is narrowed gets new credentials, and one that is deleted has only those that were read before.
        if !options.revoked
            && let Ok(current) = place.target(name).await
        {
            target = current;
        }
    };
    output::record(json!({"account": target.account}));
    let mut described = Ok(());
    if let Some(user) = target.user.as_ref().filter(|_| !reports.is_empty()) {
        described = describe(&place, user, rollout.newest.as_ref(), &reports).await;
    }
    output::report(text::rollout(&rollout), json!(rollout))?;
    described?;
    ensure!(rollout.is_applied, "not confirmed by every broker");
    Ok(())
}

async fn check(
    place: &Place,
    target: &Target,
    is_revoked: bool,
) -> anyhow::Result<(Rollout, Vec<Report>)> {
    let (brokers, mut problems) = place.declared(&target.account).await?;
    let reports = match survey::reports(&place.connection, &target.account).await {
        Ok(reports) => reports,
        Err(error) => {
            problems.push(format!("{error:#}"));
            Vec::new()
        }
    };
    if reports.iter().any(|report| report.uses_jwts) {
        ensure!(
            Kind::Account.is_public_key(&target.account),
            "these brokers know accounts by their public keys; pass the key of {}",
            target.account
        );
    } else if !reports.is_empty() {
        ensure!(
            target.user.is_none() && !is_revoked,
            "these brokers take their users from a configuration file; --account without --revoked checks that they have reloaded it"
        );
    }
    let expectation = Expectation {
        brokers,
        problems,
        is_revoked,
    };
    let rollout = rollout::evaluate(target, expectation, &reports, now_s()?);
    Ok((rollout, reports))
}

/// Prints the user's login under the newest account JWT, and what it can reach.
async fn describe(
    place: &Place,
    user: &UserClaims,
    account: Option<&AccountClaims>,
    reports: &[Report],
) -> anyhow::Result<()> {
    let (standing, login) = Standing::of(user, account, now_s()?);
    let fields = json!({
        "user": {"name": user.name, "key": user.subject},
        "account_name": account.map(|account| &account.name),
        "login": standing,
    });
    output::report(text::user(user, account, &standing), fields)?;
    if let Some((login, account)) = login.zip(account) {
        let inventory = survey::inventory(&place.connection, account, reports).await?;
        let reach = reach::of(&login, account, &inventory);
        output::report(text::reach(&reach), json!({"reach": reach}))?;
    }
    Ok(())
}

fn now_s() -> anyhow::Result<i64> {
    Ok(SystemTime::UNIX_EPOCH.elapsed()?.as_secs().try_into()?)
}
