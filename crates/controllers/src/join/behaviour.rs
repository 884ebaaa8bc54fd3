//! Settings for the agent's behaviour: what it does about manual changes, whether it reads logs, and what it logs. `join` writes its
//! flags for these settings to the agent's Deployment.

use clap::{Args, ValueEnum};
use roadstead_agent::kube::Drift;
use tracing_subscriber::EnvFilter;

/// Default log filter.
const LOG_FILTER: &str = "info";
/// Environment variable with the agent's log filter. Only the agent reads this variable; the command `join` does not.
const LOG_VARIABLE: &str = "ROADSTEAD_LOG";

/// What the agent does about manual changes of fields that it manages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum OnDrift {
    /// Revert the change.
    Repair,
    /// Report the change only.
    Report,
}

/// Behaviour of the agent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
#[command(next_help_heading = "Agent")]
pub struct BehaviourSettings {
    /// What the agent does about manual changes; repair if omitted.
    #[arg(long)]
    pub on_drift: Option<OnDrift>,
    /// Let the agent read the logs of tenants, for `roadstead logs`. Kubernetes grants this right for all pods of the cluster.
    #[arg(long)]
    pub allow_logs: bool,
    /// Log filter of the agent, as in info or info,roadstead_agent=debug. If omitted, the agent uses ROADSTEAD_LOG of its own environment,
    /// else info.
    #[arg(long, value_name = "FILTER", value_parser = filter)]
    pub log_filter: Option<String>,
    /// Let the agent log as JSON.
    #[arg(long)]
    pub log_json: bool,
}

fn filter(text: &str) -> Result<String, String> {
    EnvFilter::try_new(text).map(|_| text.to_owned()).map_err(|error| error.to_string())
}

impl BehaviourSettings {
    /// What the agent does about manual changes.
    #[must_use]
    pub fn drift(&self) -> Drift {
        match self.on_drift {
            Some(OnDrift::Repair) | None => Drift::Repair,
            Some(OnDrift::Report) => Drift::Report,
        }
    }

    /// Log filter of an agent that runs in this process.
    #[must_use]
    pub fn own_log_filter(&self) -> String {
        self.log_filter.clone().or_else(|| std::env::var(LOG_VARIABLE).ok()).unwrap_or_else(|| LOG_FILTER.to_owned())
    }

    /// Takes omitted settings from `before`, the settings of an earlier `join`.
    pub fn keep(&mut self, before: Self) {
        let Self { on_drift, allow_logs, log_filter, log_json } = before;
        self.on_drift = self.on_drift.or(on_drift);
        self.log_filter = self.log_filter.take().or(log_filter);
        self.allow_logs |= allow_logs;
        self.log_json |= log_json;
    }

    /// The agent's flags for these settings, without defaults.
    #[must_use]
    pub fn flags(&self) -> Vec<String> {
        let drift = match self.on_drift {
            Some(OnDrift::Report) => Some("--on-drift=report".to_owned()),
            Some(OnDrift::Repair) | None => None,
        };
        let log = self.log_filter.as_ref().map(|filter| format!("--log-filter={filter}"));
        let json = self.log_json.then(|| "--log-json".to_owned());
        drift.into_iter().chain(self.allow_logs.then(|| "--allow-logs".to_owned())).chain(log).chain(json).collect()
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Flags {
        #[command(flatten)]
        behaviour: BehaviourSettings,
    }

    fn read(flags: &[String]) -> Result<BehaviourSettings, clap::Error> {
        Flags::try_parse_from(std::iter::once("agent".to_owned()).chain(flags.iter().cloned())).map(|flags| flags.behaviour)
    }

    #[test]
    fn the_agents_flags_have_the_settings_of_join() {
        let settings = BehaviourSettings {
            on_drift: Some(OnDrift::Report),
            log_filter: Some("info,roadstead_agent=debug".to_owned()),
            log_json: true,
            allow_logs: true,
        };
        assert_eq!(settings.flags(), ["--on-drift=report", "--allow-logs", "--log-filter=info,roadstead_agent=debug", "--log-json"]);
        assert_eq!(read(&settings.flags()).unwrap(), settings);
        assert_eq!((settings.drift(), read(&[]).unwrap().drift()), (Drift::Report, Drift::Repair));
        assert_eq!(read(&[]).unwrap(), BehaviourSettings::default());
        assert!(BehaviourSettings { on_drift: Some(OnDrift::Repair), ..BehaviourSettings::default() }.flags().is_empty());
    }

    #[test]
    fn an_invalid_log_filter_is_refused_by_join() {
        assert!(read(&["--log-filter=info,=debug=".to_owned()]).is_err());
    }
}
