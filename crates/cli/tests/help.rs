//! The help of every command.

use roadstead_cli::verbs::help::GROUPS;
use roadstead_cli::verbs::{self, Cli};

/// Width of the help in this test. The width of the terminal has no effect.
const WIDTH: usize = 110;
/// Width of an ordinary terminal. Longer examples would be wrapped and could not be copied.
const COPYABLE: usize = 80;

fn collect(command: &mut clap::Command, path: &str, pages: &mut Vec<(String, String)>) {
    let names: Vec<String> = command.get_subcommands().filter(|verb| !verb.is_hide_set()).map(|verb| verb.get_name().to_owned()).collect();
    pages.push((path.to_owned(), command.render_long_help().to_string()));
    for name in names.iter().filter(|name| *name != "help") {
        let verb = command.find_subcommand_mut(name).expect("listed above");
        collect(verb, &format!("{path} {name}"), pages);
    }
}

fn pages() -> Vec<(String, String)> {
    let mut command = verbs::command().term_width(WIDTH);
    command.build();
    let mut pages = Vec::new();
    collect(&mut command, "roadstead", &mut pages);
    pages
}

#[test]
fn every_verb_has_help_with_examples() {
    for (path, help) in pages() {
        assert!(path == "roadstead" || help.contains("Examples:\n"), "{path} has no examples:\n{help}");
        assert!(!help.starts_with('\n') && !help.starts_with("Usage"), "{path} has no description");
    }
}

#[test]
fn every_command_is_in_one_group() {
    let root = verbs::command();
    let mut commands: Vec<&str> = root.get_subcommands().filter(|verb| !verb.is_hide_set()).map(clap::Command::get_name).collect();
    let mut grouped: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| *names).copied().collect();
    commands.sort_unstable();
    grouped.sort_unstable();
    assert_eq!(commands, grouped);
}

#[test]
fn the_reference_has_the_groups_of_the_help() {
    let page = include_str!("../../../docs/reference/cli.md");
    for (title, names) in GROUPS {
        let (_, rest) = page.split_once(&format!("\n### {title}\n")).unwrap_or_else(|| panic!("no section `{title}`"));
        let section = rest.split("\n#").next().unwrap_or_default();
        for name in names {
            assert!(["`", " "].iter().any(|end| section.contains(&format!("`{name}{end}"))), "`{title}` lacks `{name}`");
        }
    }
}

#[test]
fn every_command_that_waits_can_also_watch() {
    for (path, help) in pages() {
        assert!(!help.contains("      --wait\n") || help.contains("  -w, --watch\n"), "{path}");
    }
}

#[test]
fn help_of_every_command() {
    let text: String = pages().iter().map(|(path, help)| format!("==== {path} ====\n{help}\n")).collect();
    // The snapshot contains no version number, so a release does not change the snapshot.
    insta::assert_snapshot!(text);
}

#[test]
fn every_example_can_be_copied_from_a_terminal_of_80_columns() {
    let mut too_long = Vec::new();
    for (path, _) in pages() {
        let mut command = verbs::command();
        let verb = path.split(' ').skip(1).fold(&mut command, |verb, name| verb.find_subcommand_mut(name).expect("a verb"));
        let text = verb.get_after_help().map(ToString::to_string).unwrap_or_default();
        let examples = text.lines().skip_while(|line| *line != "Examples:").skip(1).take_while(|line| line.starts_with("  "));
        too_long.extend(examples.filter(|line| line.len() > COPYABLE).map(|line| format!("{path}: {} columns: {line}", line.len())));
    }
    assert!(too_long.is_empty(), "{}", too_long.join("\n"));
}

#[test]
fn shells_complete_kinds_and_phases() {
    for shell in [clap_complete::Shell::Bash, clap_complete::Shell::Zsh, clap_complete::Shell::Fish] {
        let mut script = Vec::new();
        clap_complete::generate(shell, &mut verbs::command(), "roadstead", &mut script);
        let script = String::from_utf8(script).expect("UTF-8");
        // The scripts for fish complete no positional arguments.
        let kinds: &[&str] =
            if shell == clap_complete::Shell::Fish { &[] } else { &["classes", "policy pools stores classes clusters windows tenants"] };
        for word in kinds.iter().chain(&["retained"]) {
            assert!(script.contains(word), "{shell} does not offer {word}");
        }
    }
    let parse = |words: &[&str]| clap::Parser::try_parse_from(words).map(|_: Cli| ());
    for kind in ["tenant", "tenants", "t", "Tenant", "classes", "cl"] {
        assert!(parse(&["roadstead", "schema", kind]).is_ok(), "{kind}");
    }
    assert!(parse(&["roadstead", "schema", "pods"]).is_err());
    assert!(parse(&["roadstead", "get", "tenants", "--phase", "PENDING"]).is_ok(), "upper case, as in earlier versions");
    assert!(parse(&["roadstead", "get", "tenants", "--phase", "lost"]).is_err());
    assert!(parse(&["roadstead", "get", "tenant/acme"]).is_ok(), "a name is no kind");
}

#[test]
fn clap_accepts_all_definitions() {
    verbs::command().debug_assert();
}
