//! Delays the change of a check's status until enough consecutive results agree, as `success_before_passing` and the failure thresholds
//! require.
use proconsul_structs::check::CheckType;

use super::Status;

/// Holds back a change of status until enough results in a row agree. A warning counts as a success.
#[derive(Debug)]
pub(super) struct Thresholds {
    success_before_passing: i64,
    failures_before_warning: i64,
    failures_before_critical: i64,
    successes: i64,
    failures: i64,
}

impl Thresholds {
    /// Both counts begin at their thresholds, so the first result always takes effect.
    pub(super) fn new(check: &CheckType) -> Self {
        let CheckType { success_before_passing, failures_before_warning, failures_before_critical, .. } = *check;
        Self {
            success_before_passing,
            failures_before_warning: if failures_before_warning == 0 {
                failures_before_critical
            } else {
                failures_before_warning
            },
            failures_before_critical,
            successes: success_before_passing,
            failures: failures_before_critical,
        }
    }

    /// Counts a result. Returns the status to report, or `None` if status and output stay as they are.
    pub(super) fn count(&mut self, result: Status) -> Option<Status> {
        if result != Status::Critical {
            (self.successes, self.failures) = (self.successes.saturating_add(1), 0);
            return (self.successes >= self.success_before_passing).then_some(result);
        }
        (self.successes, self.failures) = (0, self.failures.saturating_add(1));
        if self.failures >= self.failures_before_critical {
            return Some(Status::Critical);
        }
        (self.failures >= self.failures_before_warning).then_some(Status::Warning)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Results and reports are initials of statuses; `-` is no report.
    #[test]
    fn a_status_changes_after_enough_results_in_a_row() {
        let cases = [
            ((0, 0, 0), "pcwp", "pcwp"),
            ((2, 0, 3), "pcccppc", "p--c-p-"),
            ((2, 0, 3), "cpcpw", "c---w"),
            ((0, 2, 4), "pccccp", "p-wwcp"),
        ];
        for ((success_before_passing, failures_before_warning, failures_before_critical), results, expected) in cases {
            let check = CheckType {
                success_before_passing,
                failures_before_warning,
                failures_before_critical,
                ..Default::default()
            };
            let mut thresholds = Thresholds::new(&check);
            let status = |initial| {
                [Status::Passing, Status::Warning, Status::Critical]
                    .into_iter()
                    .find(|status| status.as_str().starts_with(initial))
                    .unwrap()
            };
            let reports = results
                .chars()
                .map(|initial| thresholds.count(status(initial)).map_or("-", |status| &status.as_str()[..1]));
            assert_eq!(reports.collect::<String>(), expected, "{results}");
        }
    }
}
