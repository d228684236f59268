//! Findings, the verdict that follows from them, and their output.
use std::process::ExitCode;

use serde_json::{Value, json};

use super::diagnose::Facts;
use crate::{exit::ANSWERED_WITH_ERROR, print::printable};

/// Most characters of a finding's text, which may quote a check's output or Envoy's error.
const TEXT_CHARS_MAX: usize = 1000;

/// What a finding is about. A problem of an earlier topic often causes problems of the later ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Topic {
    Instance,
    Check,
    Intention,
    Protocol,
    Certificate,
    Update,
    Stream,
    Resources,
    Connection,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Passed,
    Problem,
    Unexamined,
}

#[derive(Debug)]
pub(super) struct Finding {
    pub(super) topic: Topic,
    pub(super) outcome: Outcome,
    pub(super) text: String,
    pub(super) remedy: Option<String>,
}

/// The findings about one caller and one upstream, in the order of their topics.
pub(super) struct Report<'a> {
    facts: &'a Facts,
    findings: Vec<Finding>,
}

impl Topic {
    /// The name in JSON and in the verdict, as the cause of a problem.
    fn cause(self) -> &'static str {
        match self {
            Self::Instance => "no-instance",
            Self::Check => "failing-check",
            Self::Intention => "intention",
            Self::Protocol => "protocol",
            Self::Certificate => "certificate",
            Self::Update => "rejected-update",
            Self::Stream => "xds-stream",
            Self::Resources => "missing-resource",
            Self::Connection => "connection",
        }
    }

    pub(super) fn passed(self, text: String) -> Finding {
        Finding { topic: self, outcome: Outcome::Passed, text, remedy: None }
    }

    pub(super) fn problem(self, text: String, remedy: impl Into<String>) -> Finding {
        Finding { topic: self, outcome: Outcome::Problem, text, remedy: Some(remedy.into()) }
    }

    pub(super) fn unexamined(self, what: &str, why: &str) -> Finding {
        let needs_token = why.contains("code: 403") || why.contains("ACL");
        let remedy = needs_token.then(|| "Give a token that may read the upstream and its nodes.".to_owned());
        Finding { topic: self, outcome: Outcome::Unexamined, text: format!("Not examined: {what}: {why}"), remedy }
    }
}

impl Finding {
    fn json(&self) -> Value {
        let outcome = match self.outcome {
            Outcome::Passed => "passed",
            Outcome::Problem => "problem",
            Outcome::Unexamined => "unexamined",
        };
        json!({"cause": self.topic.cause(), "outcome": outcome, "message": self.text, "remedy": self.remedy})
    }
}

impl<'a> Report<'a> {
    pub(super) fn new(facts: &'a Facts, mut findings: Vec<Finding>) -> Self {
        findings.sort_by_key(|finding| finding.topic);
        findings.dedup_by(|later, earlier| later.text == earlier.text);
        Self { facts, findings }
    }

    pub(super) fn first(&self, outcome: Outcome) -> Option<&Finding> {
        self.findings.iter().find(|finding| finding.outcome == outcome)
    }

    pub(super) fn exit_code(&self) -> ExitCode {
        match (self.first(Outcome::Problem), self.first(Outcome::Unexamined)) {
            (Some(_), _) => ExitCode::FAILURE,
            (None, Some(_)) => ExitCode::from(ANSWERED_WITH_ERROR),
            (None, None) => ExitCode::SUCCESS,
        }
    }

    /// What no finding is about, because the command was not pointed at it or cannot see it.
    fn out_of_scope(&self) -> Vec<String> {
        let mut parts = vec!["the applications".to_owned(), "the host's redirection and firewall".to_owned()];
        if self.facts.upstream_envoy.is_none() {
            parts.push(format!("the Envoy of {} (see -upstream-admin-endpoint)", self.facts.upstream));
        }
        parts
    }

    pub(super) fn json(&self) -> Value {
        let problem = self.first(Outcome::Problem);
        let without_problem = if self.first(Outcome::Unexamined).is_some() { "incomplete" } else { "no-problem" };
        json!({
            "source": self.facts.source,
            "upstream": self.facts.upstream,
            "verdict": if problem.is_some() { "problem" } else { without_problem },
            "problem": problem.map(Finding::json),
            "findings": self.findings.iter().map(Finding::json).collect::<Value>(),
            "out_of_scope": self.out_of_scope(),
        })
    }

    pub(super) fn text(&self) -> String {
        let short = |text: &str| format!("{:.TEXT_CHARS_MAX$}", text.split_whitespace().collect::<Vec<_>>().join(" "));
        let mut lines = vec![format!("==> Diagnosis of {} -> {}", self.facts.source, self.facts.upstream)];
        for Finding { outcome, text, remedy, .. } in &self.findings {
            let mark = match outcome {
                Outcome::Passed => '✓',
                Outcome::Problem => '!',
                Outcome::Unexamined => '?',
            };
            lines.push(format!(" {mark} {}", short(text)));
            lines.extend(remedy.iter().filter(|_| *outcome == Outcome::Unexamined).map(|it| format!("  -> {it}")));
        }
        match (self.first(Outcome::Problem), self.first(Outcome::Unexamined)) {
            (Some(Finding { topic, text, remedy, .. }), _) => {
                lines.push(format!("==> First problem: {}", topic.cause()));
                lines.push(format!("  {}", short(text)));
                lines.extend(remedy.iter().map(|remedy| format!("  -> {remedy}")));
            }
            (None, Some(_)) => {
                lines.push("==> Incomplete: the cause may be in a part that is marked with ?".to_owned())
            }
            (None, None) => {
                lines.push("==> No problem found".to_owned());
                lines.push(format!("  This says nothing about {}.", self.out_of_scope().join(", or ")));
            }
        }
        lines.iter().map(|line| printable(line)).collect::<Vec<_>>().join("\n")
    }
}
