//! Code blocks and code spans of the manual's pages.
use std::{
    fs,
    path::{Path, PathBuf},
};

/// The commands on one page.
pub(super) struct Page {
    pub(super) blocks: Vec<Block>,
    /// Code spans in sentences and tables that begin with `proconsul `.
    pub(super) spans: Vec<String>,
}

/// The commands of a fenced code block, without prompts and output.
#[derive(Default)]
pub(super) struct Block {
    /// Line of the opening fence.
    pub(super) line: usize,
    pub(super) script: String,
    /// Name and content of each file that the block shows with `$ cat NAME`.
    pub(super) files: Vec<(String, String)>,
}

fn workspace() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Reads a file by its path in the workspace.
pub(super) fn text(path: impl AsRef<Path>) -> String {
    fs::read_to_string(workspace().join(path)).expect("the file exists")
}

/// Returns all Markdown files below `folder`, relative to the workspace. Hidden folders and the output of cargo and npm are left out.
pub(super) fn pages(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(workspace().join(folder)).unwrap().map(Result::unwrap) {
        let name = entry.file_name().to_string_lossy().into_owned();
        if !entry.file_type().unwrap().is_dir() {
            found.extend(name.ends_with(".md").then(|| folder.join(name)));
        } else if !name.starts_with('.') && !name.starts_with("target") && name != "node_modules" {
            found.extend(pages(&folder.join(name)));
        }
    }
    found
}

impl Page {
    pub(super) fn read(path: impl AsRef<Path>) -> Self {
        let text = text(path);
        let (mut blocks, mut prose) = (Vec::new(), String::new());
        let mut lines = text.lines().zip(1..);
        while let Some((line, number)) = lines.next() {
            let Some(language) = line.trim_start().strip_prefix("```") else {
                prose += line.trim();
                prose.push(' ');
                continue;
            };
            let indent = &line[..line.len() - line.trim_start().len()];
            let body = lines.by_ref().map(|(line, _)| line.strip_prefix(indent).unwrap_or(line));
            let body: Vec<_> = body.take_while(|line| !line.starts_with("```")).collect();
            blocks.push(Block { line: number, ..Block::of(language, &body) });
        }
        let spans = prose.split("`proconsul ").skip(1).filter_map(|rest| rest.split('`').next());
        Self { blocks, spans: spans.map(|span| format!("proconsul {span}")).collect() }
    }
}

impl Block {
    fn of(language: &str, lines: &[&str]) -> Self {
        let mut block = Self::default();
        let has_prompts = lines.iter().any(|line| line.starts_with("$ "));
        let mut shows_file = false;
        for line in lines {
            let command = match line.strip_prefix("$ ") {
                Some(command) => Some(command),
                None if block.script.ends_with("\\\n") => Some(*line),
                None if has_prompts => None,
                None if matches!(language, "sh" | "bash" | "shell") => Some(*line),
                // In a block of any other language: a line that begins with one of these programs, perhaps after variables.
                None => {
                    let program = line.split(' ').find(|word| !word.contains('='));
                    matches!(program, Some("proconsul" | "curl" | "dig" | "jq")).then_some(*line)
                }
            };
            if let Some(command) = command {
                let file = command.strip_prefix("cat ").filter(|_| has_prompts);
                shows_file = file.is_some();
                block.files.extend(file.map(|name| (name.to_owned(), String::new())));
                block.script += &format!("{command}\n");
            } else if let Some((_, content)) = block.files.last_mut().filter(|_| shows_file) {
                *content += &format!("{line}\n");
            }
        }
        block
    }
}
