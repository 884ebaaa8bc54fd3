//! `man-pages`: writes one man page for each command, from the texts of `--help`.

use std::io::Write;
use std::path::{Path, PathBuf};

use clap::{Args, Command};
use clap_mangen::Man;

use crate::failure::Failure;

/// Arguments of `roadstead man-pages`.
#[derive(Debug, Args)]
pub struct ManPages {
    /// Folder for the pages. It is created if it does not exist.
    folder: PathBuf,
}

impl ManPages {
    /// Writes the pages of `root` and its subcommands.
    ///
    /// # Errors
    /// A page cannot be written.
    pub fn run(&self, root: Command) -> Result<(), Failure> {
        let mut command = root.disable_help_subcommand(true);
        command.build();
        let written = std::fs::create_dir_all(&self.folder).and_then(|()| write_pages(&command, &self.folder));
        written.map_err(|error| Failure::failed(format!("cannot write man pages to {}: {error}", self.folder.display())))
    }
}

/// Writes the page of a command, and the pages of its visible subcommands.
fn write_pages(command: &Command, folder: &Path) -> std::io::Result<()> {
    let man = Man::new(command.clone()).source(concat!("Roadstead ", env!("CARGO_PKG_VERSION")));
    let mut page = Vec::new();
    man.render_title(&mut page)?;
    man.render_name_section(&mut page)?;
    man.render_synopsis_section(&mut page)?;
    man.render_description_section(&mut page)?;
    man.render_options_section(&mut page)?;
    if command.has_subcommands() {
        man.render_subcommands_section(&mut page)?;
    }
    page.write_all(examples_and_notes(&command.get_after_help().map(ToString::to_string).unwrap_or_default()).as_bytes())?;
    std::fs::write(folder.join(man.get_filename()), page)?;
    command.get_subcommands().filter(|verb| !verb.is_hide_set()).try_for_each(|verb| write_pages(verb, folder))
}

/// Converts the text below a command's flags to roff. Examples keep their line breaks, so that readers can copy them.
fn examples_and_notes(text: &str) -> String {
    // `\&` keeps roff from reading a dot at the start of a line as a request.
    let line = |line: &str| format!("\\&{}\n", line.replace('\\', "\\e").replace('-', "\\-").replace('\'', "\\(aq").replace('`', "\\(ga"));
    let (mut roff, mut has_notes) = (String::new(), false);
    for paragraph in text.split("\n\n").filter(|paragraph| !paragraph.is_empty()) {
        if let Some(examples) = paragraph.strip_prefix("Examples:\n") {
            roff.push_str(&format!(".SH EXAMPLES\n.nf\n{}.fi\n", examples.lines().map(line).collect::<String>()));
        } else {
            roff.push_str(if has_notes { ".PP\n" } else { ".SH NOTES\n" });
            roff.extend(paragraph.lines().map(line));
            has_notes = true;
        }
    }
    roff
}
