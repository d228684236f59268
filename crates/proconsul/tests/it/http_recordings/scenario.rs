//! Scenario files; tests/golden/http/README.md has their format.

/// Requests for one server.
#[derive(Default)]
pub(crate) struct Scenario {
    /// Configuration files, in JSON.
    pub(crate) configs: Vec<String>,
    pub(crate) has_acls: bool,
    pub(crate) steps: Vec<Step>,
    lines: Vec<String>,
}

/// One request, with the recorded response.
#[derive(Default)]
pub(crate) struct Step {
    /// Number of its first line.
    pub(crate) line: usize,
    pub(crate) verb: String,
    pub(crate) target: String,
    pub(crate) headers: Vec<String>,
    pub(crate) body: Vec<String>,
    /// Names of variables, each with a JSON pointer or a header's name.
    pub(crate) saves: Vec<(String, String)>,
    pub(crate) expected: Vec<String>,
    options: Vec<(String, String)>,
    /// Index of the last line that is not a part of the response.
    request_end: usize,
}

const OPTIONS: [&str; 10] =
    ["denied", "until", "while", "mask", "sort", "no-body", "status", "head", "differs", "server-only"];

impl Step {
    /// Returns the argument of an option that is set.
    pub(crate) fn option(&self, name: &str) -> Option<&str> {
        self.options.iter().find(|(given, _)| given == name).map(|(_, argument)| argument.as_str())
    }

    pub(crate) fn masks(&self) -> impl Iterator<Item = &str> {
        self.options.iter().filter(|(name, _)| name == "mask").flat_map(|(_, names)| names.split_whitespace())
    }
}

impl Scenario {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let mut scenario = Self { lines: text.lines().map(str::to_owned).collect(), ..Self::default() };
        for (index, line) in text.lines().enumerate().filter(|(_, line)| !line.is_empty() && !line.starts_with('#')) {
            scenario.take(index, line).ok_or_else(|| format!("line {} is not understood: {line}", index + 1))?;
        }
        Ok(scenario)
    }

    fn take(&mut self, index: usize, line: &str) -> Option<()> {
        let (mark, rest) = line.split_once(' ').unwrap_or((line, ""));
        let (word, argument) = rest.split_once(' ').unwrap_or((rest, ""));
        match (mark, word) {
            ("@", "acl") => self.has_acls = true,
            ("@", "config") => self.configs.push(argument.to_owned()),
            (">", verb) if !verb.ends_with(':') => {
                let (verb, target) = (verb.to_owned(), argument.to_owned());
                self.steps.push(Step { line: index + 1, verb, target, request_end: index, ..Step::default() });
            }
            ("<", _) => self.steps.last_mut()?.expected.push(rest.to_owned()),
            _ => {
                let step = self.steps.last_mut()?;
                step.request_end = index;
                match mark {
                    ">" => step.headers.push(rest.to_owned()),
                    "|" => step.body.push(rest.to_owned()),
                    "=" => step.saves.push((word.to_owned(), argument.to_owned())),
                    "!" if OPTIONS.contains(&word) => step.options.push((word.to_owned(), argument.to_owned())),
                    _ => return None,
                }
            }
        }
        Some(())
    }

    /// Returns all text but the responses.
    pub(crate) fn requests(&self) -> String {
        self.lines.iter().filter(|line| !line.starts_with('<')).map(String::as_str).collect()
    }

    /// Returns the file's text with the steps' present responses.
    pub(crate) fn to_text(&self) -> String {
        let mut text = String::new();
        for (index, line) in self.lines.iter().enumerate().filter(|(_, line)| !line.starts_with('<')) {
            text += &format!("{line}\n");
            for line in self.steps.iter().filter(|step| step.request_end == index).flat_map(|step| &step.expected) {
                text += &if line.is_empty() { "<\n".to_owned() } else { format!("< {line}\n") };
            }
        }
        text
    }
}
