//! `hibernate` and `wake`: stop tenants and start them again.

use std::collections::BTreeSet;

use clap::Args;
use roadstead_api::v1;
use roadstead_client::{Client, request_id, send};
use roadstead_documents::object::Object;

use super::kinds::connect_for_tenants;
use super::settling::{outlast_starts, until_settled};
use super::sleep;
use super::waiting::WaitFlags;
use crate::apply::MAX_ATTEMPTS;
use crate::apply::compare::check_not_deleted;
use crate::connection::Connection;
use crate::failure::{BatchResult, Exit, Failure};
use crate::output::flags::Report;
use crate::output::objects::render;
use crate::output::{out, print_note, status};

/// Arguments of `roadstead hibernate`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead hibernate acme               # stops it; its volumes are kept
  roadstead hibernate acme globex --wait
  roadstead hibernate acme --archive     # marks it as stopped for long
  roadstead get tenants --phase hibernated

A stopped tenant keeps its place and its volumes, and counts against limits by its pool's `sleepShare`.
Archived has the same effect as Hibernated. If you keep tenants in files, set `spec.desired` there, too.
Otherwise the next `apply` starts them again. --wait returns when they are stopped.")]
pub struct Hibernate {
    /// Tenants: NAME..., tenant NAME... or tenant/NAME...
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
    /// Set `desired` to Archived instead of Hibernated.
    #[arg(long)]
    archive: bool,
    /// Stop a tenant even if one of its volumes is being deleted. The data of this volume is lost.
    #[arg(long)]
    i_know: bool,
    #[command(flatten)]
    change: DesiredChange,
}

impl Hibernate {
    /// Stops tenants.
    ///
    /// # Errors
    /// Some tenants cannot be changed. The message lists the reasons.
    pub async fn run(self) -> Result<(), Failure> {
        let desired = if self.archive { v1::Desired::Archived } else { v1::Desired::Hibernated };
        self.change.run(&self.names, desired, self.i_know).await
    }
}

/// Arguments of `roadstead wake`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead wake acme
  roadstead wake tenant acme globex --wait   # returns when they run

For a tenant that may sleep, this command counts as a request: the tenant sleeps again after its idle time.")]
pub struct Wake {
    /// Tenants: NAME..., tenant NAME... or tenant/NAME...
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
    #[command(flatten)]
    change: DesiredChange,
}

impl Wake {
    /// Starts stopped and sleeping tenants.
    ///
    /// # Errors
    /// Some tenants cannot be changed. The message lists the reasons.
    pub async fn run(self) -> Result<(), Failure> {
        self.change.run(&self.names, v1::Desired::Running, false).await
    }
}

/// Flags that `hibernate` and `wake` have in common. Both commands set `spec.desired`, except for a tenant that only sleeps.
#[derive(Debug, Args)]
struct DesiredChange {
    /// Check whether the command would succeed, but change nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    waiting: WaitFlags,
    #[command(flatten)]
    output: Report,
    #[command(flatten)]
    connection: Connection,
}

/// What a command has done with one tenant.
#[derive(Clone, Copy, PartialEq)]
enum Effect {
    Unchanged,
    Set,
    OrderedToWake,
}

fn is_stopped(desired: v1::Desired) -> bool {
    matches!(desired, v1::Desired::Hibernated | v1::Desired::Archived)
}

impl DesiredChange {
    async fn run(&self, names: &[String], desired: v1::Desired, i_know: bool) -> Result<(), Failure> {
        let (client, names) = connect_for_tenants(&self.connection, names).await?;
        let waiting = self.waiting.begin(&self.connection).filter(|_| !self.dry_run);
        let (mut answered, mut changed, mut all) = (Vec::new(), BTreeSet::new(), BatchResult::default());
        let (mut ordered, mut done) = (Vec::new(), Ok(()));
        for name in names {
            let answer = self.change_one(&client, &name, desired, i_know).await;
            done = all.add(answer.map(|(tenant, effect)| {
                let word = match effect {
                    Effect::Unchanged => "unchanged".to_owned(),
                    Effect::Set => format!("set to {}", word(desired)),
                    Effect::OrderedToWake => "ordered to wake".to_owned(),
                };
                let is_changed = effect != Effect::Unchanged;
                ordered.extend((effect == Effect::OrderedToWake).then(|| name.clone()));
                self.output.text(&format!("tenant/{name} {word}{}\n", if self.dry_run { " (dry run)" } else { "" }));
                let trouble = tenant.status.as_ref().and_then(|status| status.trouble.as_ref());
                if let Some(trouble) = trouble.filter(|_| is_changed && is_stopped(desired)) {
                    print_note!("warning: tenant/{name} has a trouble, and may not start again: {}", trouble.why);
                }
                answered.push(tenant);
                changed.extend(is_changed.then_some(name));
            }));
            if done.is_err() {
                break;
            }
        }
        // Wait for the accepted tenants even if others were refused.
        let mut done = done.and_then(|()| all.finish());
        if let Some(waiting) = waiting {
            let names: Vec<String> = answered.iter().map(|tenant| tenant.name.clone()).collect();
            done = done.and(sleep::until_answered(&client, &ordered, waiting).await);
            outlast_starts(&client, &answered, &changed, waiting).await;
            // The phase alone does not show that a tenant is awake: it stays `Running` if the tenant is woken before its agent has stopped
            // it. So also wait until the tenant's objects are up to date.
            let woken = if desired == v1::Desired::Running { changed } else { BTreeSet::new() };
            done = done.and(until_settled(&client, &names, &woken, waiting).await);
            answered.clear();
            for name in &names {
                let tenant = client.tenant(name, false).await?;
                self.output.text(&format!("tenant/{name} is {}\n", status::phase_column(&tenant)));
                // The wait follows the stored spec, which another command or a restore may have changed.
                if done.is_ok() && tenant.spec.as_ref().is_some_and(|spec| is_stopped(spec.desired()) != is_stopped(desired)) {
                    done = Err(Failure::failed(format!("tenant/{name} is no longer set to {}", word(desired)))
                        .hint(format!("`roadstead events {name}` shows what has changed it")));
                }
                answered.push(tenant);
            }
        }
        if !self.output.format.is_for_people() {
            let objects: Vec<Object> = answered.into_iter().map(|tenant| Object::Tenant(Box::new(tenant))).collect();
            out(&render(&objects, self.output.format, false, false)?);
        }
        done
    }

    /// The tenant after the change, and what was done.
    async fn change_one(&self, client: &Client, name: &str, desired: v1::Desired, i_know: bool) -> Result<(v1::Tenant, Effect), Failure> {
        let mut attempts = 1;
        loop {
            let tenant = client.tenant(name, false).await?;
            check_not_deleted(&tenant)?;
            if tenant.spec.as_ref().is_some_and(|spec| word(spec.desired()) == word(desired)) {
                // A tenant that seems awake gets the order too, because its agent reports its sleep some seconds late.
                if is_stopped(desired) || tenant.status.as_ref().is_none_or(|status| status.sleep.is_none()) {
                    return Ok((tenant, Effect::Unchanged));
                }
                sleep::order(client, name, v1::SleepOrder::Wake, self.dry_run).await?;
                return Ok((client.tenant(name, false).await?, Effect::OrderedToWake));
            }
            let request = v1::UpdateTenantRequest {
                request_id: request_id(),
                name: name.to_owned(),
                spec: Some(v1::TenantSpec { desired: desired.into(), ..v1::TenantSpec::default() }),
                update_mask: Some(prost_types::FieldMask { paths: vec!["desired".to_owned()] }),
                expected_revision: tenant.revision,
                dry_run: self.dry_run,
                i_know,
                ..v1::UpdateTenantRequest::default()
            };
            match send!(client, &format!("change tenant/{name}"), placement, update_tenant, request).map_err(Failure::from) {
                Err(failure) if failure.exit == Exit::Conflict && attempts < MAX_ATTEMPTS => attempts += 1,
                answer => {
                    let answer = answer?;
                    for warning in &answer.warnings {
                        print_note!("warning: tenant/{name}: {warning}");
                    }
                    return Ok((answer.tenant.unwrap_or_default(), Effect::Set));
                }
            }
        }
    }
}

/// The value of `spec.desired` in documents.
fn word(desired: v1::Desired) -> &'static str {
    match desired {
        v1::Desired::Unspecified | v1::Desired::Running => "Running",
        v1::Desired::Hibernated => "Hibernated",
        v1::Desired::Archived => "Archived",
    }
}
