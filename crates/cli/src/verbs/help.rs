//! Lists the commands in groups, in `roadstead --help`. docs/reference/cli.md has a section for each group.

use clap::Command;

/// The title of each group, and its commands. Every command that is not hidden must be in one group.
pub const GROUPS: [(&str, &[&str]); 8] = [
    ("Try it", &["dev", "demo"]),
    ("Read", &["status", "get", "describe", "explain", "events", "logs", "outputs", "top", "watch", "wait", "ui"]),
    ("Work with documents", &["apply", "diff", "simulate", "render", "class", "schema"]),
    (
        "Change tenants",
        &[
            "place",
            "delete",
            "undelete",
            "hibernate",
            "sleep",
            "wake",
            "secret",
            "backup",
            "restore",
            "clone",
            "rollout",
            "adopt",
            "confine",
            "unadopt",
        ],
    ),
    ("Move tenants", &["move", "migration", "drain", "rebalance", "plan"]),
    ("Manage clusters", &["join", "check", "cordon", "uncordon", "allow-removals", "forget"]),
    (
        "Operate",
        &[
            "install",
            "uninstall",
            "server",
            "portal",
            "token",
            "admin",
            "agent",
            "relay",
            "spill",
            "bridge",
            "export",
            "pki",
            "support-bundle",
        ],
    ),
    ("Set up this program", &["login", "logout", "whoami", "config", "version", "completion"]),
];

/// Replaces the flat list of commands in the help of `root`.
pub(super) fn grouped(root: Command) -> Command {
    let (header, literal) = (root.get_styles().get_header(), root.get_styles().get_literal());
    let width = GROUPS.iter().flat_map(|(_, names)| *names).map(|name| name.len()).max().unwrap_or(0);
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n\n".to_owned();
    for (title, names) in GROUPS {
        template += &format!("{header}{title}:{header:#}\n");
        for name in names {
            let about = root.find_subcommand(name).and_then(Command::get_about).map(ToString::to_string).unwrap_or_default();
            template += &format!("  {literal}{name:<width$}{literal:#}  {about}\n");
        }
        template.push('\n');
    }
    template += &format!("{header}Options:{header:#}\n{{options}}{{after-help}}");
    root.help_template(template)
}
