//! Runs many cases on one server, one after another, and writes a readable report.
use std::{collections::BTreeMap, fmt};

use anyhow::Result;
use serde_json::Value;

use super::{
    case::Case,
    compare::{self, Difference},
    lists::{Deviation, Ours},
    needs::{Needs, Served},
    run,
    target::Target,
    timing,
};

/// The group whose case prepares a fresh server; it runs before anything else.
const SETUP_GROUP: &str = "setup";

/// Verdict on a case.
#[derive(Clone, Debug, PartialEq)]
pub enum Verdict {
    /// The outcome is as recorded.
    Passed,
    /// The outcome differs as listed in `DEVIATIONS.md`.
    Deviates(String),
    /// The outcome differs, but the recording is not binding.
    Informational(Vec<Difference>),
    /// Not run: something is missing.
    Waiting(Vec<String>),
    /// Not run, as listed in `DEVIATIONS.md`.
    Skipped(String),
    /// The outcome differs.
    Failed(Vec<Difference>),
    /// The case could not be run to its end, or its listed deviation no longer occurs.
    Broken(String),
}

impl Verdict {
    /// Returns true if the case was replayed to its end.
    pub fn ran(&self) -> bool {
        !matches!(self, Self::Waiting(_) | Self::Skipped(_) | Self::Broken(_))
    }

    /// Returns true if the verdict is a failure.
    pub fn is_bad(&self) -> bool {
        matches!(self, Self::Failed(_) | Self::Broken(_))
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |out: &mut fmt::Formatter<'_>, differences: &[Difference]| {
            differences.iter().try_for_each(|difference| write!(out, "\n  {difference}"))
        };
        match self {
            Self::Passed => Ok(()),
            Self::Deviates(why) => write!(out, " deviates: {why}"),
            Self::Informational(differences) => list(out, differences),
            Self::Waiting(needs) => write!(out, " waits for {}", needs.join(", ")),
            Self::Skipped(why) => write!(out, " {why}"),
            Self::Failed(differences) => list(out, differences),
            Self::Broken(why) => write!(out, " {why}"),
        }
    }
}

/// One case's line in a report.
#[derive(Clone, Debug)]
pub struct Line {
    /// Variant of the case.
    pub variant: String,
    /// Name of the case.
    pub case: String,
    /// Verdict.
    pub verdict: Verdict,
    /// The first try differed in its timing, and the second did not differ.
    pub second_try: bool,
}

impl fmt::Display for Line {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let word = match &self.verdict {
            Verdict::Passed | Verdict::Deviates(_) => "PASS",
            Verdict::Informational(_) => "INFO",
            Verdict::Waiting(_) => "WAIT",
            Verdict::Skipped(_) => "SKIP",
            Verdict::Failed(_) | Verdict::Broken(_) => "FAIL",
        };
        let again = if self.second_try { " (second try)" } else { "" };
        write!(out, "{word} {} {}{again}{}", self.variant, self.case, self.verdict)
    }
}

/// Report of a run.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// A line per case.
    pub lines: Vec<Line>,
}

impl Report {
    /// Number of cases that were replayed to their end.
    pub fn ran(&self) -> usize {
        self.lines.iter().filter(|line| line.verdict.ran()).count()
    }

    /// Lines of failed cases.
    pub fn bad(&self) -> impl Iterator<Item = &Line> {
        self.lines.iter().filter(|line| line.verdict.is_bad())
    }

    /// Number of cases that passed only on the second try.
    pub fn second_tries(&self) -> usize {
        self.lines.iter().filter(|line| line.second_try).count()
    }

    /// `N passed, N failed, N skipped`.
    pub fn summary(&self) -> String {
        let failed = self.bad().count();
        let passed = self.ran() - self.lines.iter().filter(|line| matches!(line.verdict, Verdict::Failed(_))).count();
        let skipped = self.lines.len() - passed - failed;
        format!("{passed} passed, {failed} failed, {skipped} skipped; {} on the second try", self.second_tries())
    }
}

/// Server under test, with the rules for its verdicts.
pub struct Suite<'a> {
    /// The server.
    pub target: &'a Target,
    /// Needs that the server meets.
    pub served: &'a Served,
    /// Needs of cases.
    pub needs: &'a Needs,
    /// Intended deviations of the server.
    pub deviations: &'a [Deviation],
    /// Compares the order of keys, too.
    pub strict: bool,
}

impl Suite<'_> {
    /// Runs the cases whose needs are met, in order, the preparing ones first. `each` is called with every line.
    pub fn run(&self, cases: &[Case], mut each: impl FnMut(&Line)) -> Report {
        let (setup, rest): (Vec<_>, Vec<_>) = cases.iter().partition(|case| case.group == SETUP_GROUP);
        let mut report = Report::default();
        for case in setup.into_iter().chain(rest) {
            let (verdict, second_try) = self.judge(case);
            let line = Line { variant: case.variant.clone(), case: case.name.clone(), verdict, second_try };
            each(&line);
            report.lines.push(line);
        }
        report
    }

    fn judge(&self, case: &Case) -> (Verdict, bool) {
        let deviations: Vec<_> = self.deviations.iter().filter(|row| row.case == case.name).collect();
        if let Some(row) = deviations.iter().find(|row| row.ours == Ours::Skipped) {
            return (Verdict::Skipped(row.why.clone()), false);
        }
        let missing = self.needs.missing(case, self.served);
        if !missing.is_empty() {
            if case.group == SETUP_GROUP
                && let Err(error) = run::warm_up(self.target, case, &|method| self.served.has(method))
            {
                return (Verdict::Broken(format!("{error:#}")), false);
            }
            return (Verdict::Waiting(missing), false);
        }
        let got = run::case(self.target, case);
        let is_timing = got.as_ref().is_ok_and(|got| self.differs_in_timing(case, &deviations, got));
        let first = self.verdict(case, &deviations, got);
        if !first.is_bad() || !is_timing {
            return (first, false);
        }
        // Cases clean up after themselves, so they can be repeated on the same server.
        let second = self.verdict(case, &deviations, run::case(self.target, case));
        if second.is_bad() { (first, false) } else { (second, true) }
    }

    fn differs_in_timing(&self, case: &Case, deviations: &[&Deviation], got: &[Value]) -> bool {
        let expected = case.outcome.iter().zip(got).enumerate().map(|(step, (recorded, got))| {
            match deviations.iter().find(|row| row.step == step).map(|row| &row.ours) {
                Some(Ours::Is(ours)) => ours,
                Some(_) => got,
                None => recorded,
            }
        });
        timing::explains(&Vec::from_iter(expected.cloned()), got, self.strict)
    }

    fn verdict(&self, case: &Case, deviations: &[&Deviation], got: Result<Vec<Value>>) -> Verdict {
        match got.and_then(|got| self.differences(case, deviations, &got)) {
            Err(error) => Verdict::Broken(format!("{error:#}")),
            Ok(differences) if !differences.is_empty() && case.informational => Verdict::Informational(differences),
            Ok(differences) if !differences.is_empty() => Verdict::Failed(differences),
            Ok(_) => match deviations {
                [] => Verdict::Passed,
                rows => Verdict::Deviates(rows.iter().map(|row| row.why.as_str()).collect::<Vec<_>>().join("; ")),
            },
        }
    }

    /// The differences that no deviation accounts for.
    fn differences(&self, case: &Case, deviations: &[&Deviation], got: &[Value]) -> Result<Vec<Difference>> {
        let mut by_step: BTreeMap<usize, Vec<Difference>> = BTreeMap::new();
        for difference in compare::outcomes(&case.outcome, got, self.strict) {
            by_step.entry(difference.step).or_default().push(difference);
        }
        for row in deviations {
            let differs = by_step.remove(&row.step).is_some();
            anyhow::ensure!(differs, "step {} is as recorded: strike its line from DEVIATIONS.md", row.step);
            if let Ours::Is(ours) = &row.ours {
                let ours = compare::outcomes(std::slice::from_ref(ours), &got[row.step..=row.step], self.strict);
                anyhow::ensure!(
                    ours.is_empty(),
                    "step {} deviates otherwise than DEVIATIONS.md says: {}",
                    row.step,
                    ours[0]
                );
            }
        }
        Ok(by_step.into_values().flatten().collect())
    }
}

#[cfg(test)]
mod tests;
