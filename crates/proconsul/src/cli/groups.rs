//! The commands in `proconsul --help`, grouped by purpose. clap has headings only for flags.
use clap::Command;

/// Each heading, with its commands in their order.
const GROUPS: [(&str, &str); 5] = [
    ("Run a node", "agent server validate reload maint join leave migrate"),
    ("Use a cluster", "kv catalog services watch lock event config intention connect resource login logout"),
    ("Administer a cluster", "operator acl peering snapshot keyring force-leave"),
    (
        "Inspect",
        "doctor troubleshoot explain members servers info monitor debug top conns streams proxies slow rtt routes",
    ),
    ("Tools", "rpc decode bench grpc-proxy tls keygen completion version"),
];

/// Replaces the list of commands in the help by the groups.
pub(super) fn with_grouped_help(root: Command) -> Command {
    let heading = *root.get_styles().get_header();
    let literal = *root.get_styles().get_literal();
    let width = GROUPS.iter().flat_map(|(_, names)| names.split(' ')).map(str::len).max().unwrap_or_default();
    let mut template = String::from("{about-with-newline}\n{usage-heading} {usage}\n");
    for (title, names) in GROUPS {
        template += &format!("\n{heading}{title}:{heading:#}\n");
        for command in names.split(' ').filter_map(|name| root.find_subcommand(name)) {
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            template += &format!("  {literal}{:width$}{literal:#}  {about}\n", command.get_name());
        }
    }
    root.help_template(format!("{template}\n{heading}Options:{heading:#}\n{{options}}{{after-help}}"))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::cli::Cli;

    #[test]
    fn the_help_lists_every_visible_command_in_one_group() {
        let root = Cli::command();
        let mut visible: Vec<_> =
            root.get_subcommands().filter(|it| !it.is_hide_set()).map(Command::get_name).collect();
        let mut grouped: Vec<_> = GROUPS.iter().flat_map(|(_, names)| names.split(' ')).collect();
        visible.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, visible, "add a new command to GROUPS");

        let help = Cli::from_words(vec!["proconsul".into(), "--help".into()]).unwrap_err().to_string();
        assert!(help.contains("\nUse a cluster:\n  kv            Read, write"), "{help}");
        assert!(help.contains("\nOptions:\n      --json") && help.contains("\n\nExit codes:"), "{help}");
    }
}
