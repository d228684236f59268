//! Intentions as text.
use anyhow::Result;
use proconsul_msgpack::{GoStr, Time};
use proconsul_structs::{Shared, intention::Intention};
use time::OffsetDateTime;

use crate::{config_entry::display, print};

/// One line, such as `web => db (allow)`.
pub(super) fn line(intention: &Intention) -> String {
    let effect = match intention.permissions.as_ref().map_or(0, Vec::len) {
        0 => intention.action.to_string(),
        1 => "1 permission".to_owned(),
        count => format!("{count} permissions"),
    };
    print::printable(&format!("{} => {} ({effect})", intention.source_name, intention.destination_name))
}

pub(super) fn table(intentions: &[Shared<Intention>]) -> String {
    let row = |it: &Shared<Intention>| {
        [
            it.id.to_string(),
            it.source_name.to_string(),
            it.action.to_string(),
            it.destination_name.to_string(),
            it.precedence.to_string(),
        ]
    };
    print::columns_under(["ID", "Source", "Action", "Destination", "Precedence"], intentions.iter().map(row))
}

pub(super) fn details(it: &Intention) -> Result<String> {
    let row = |label: &str, value: &GoStr| vec![print::printable(label) + ":", print::printable(&value.to_str_lossy())];
    let action = GoStr::from(&it.action);
    let facts = [
        ("Source", &it.source_name),
        ("Destination", &it.destination_name),
        ("Action", &action),
        ("ID", &it.id),
        ("Description", &it.description),
    ];
    let mut rows: Vec<_> =
        facts.iter().filter(|(_, value)| !value.is_empty()).map(|(label, value)| row(label, value)).collect();
    rows.extend(it.meta.iter().flatten().map(|(key, value)| row(&format!("Meta[{key}]"), value)));
    rows.push(row("Created At", &rfc_850(it.created_at)?.into()));
    let text = print::columns(&rows);
    match it.permissions.as_ref().filter(|all| !all.is_empty()) {
        Some(all) => Ok(format!("{text}\nPermissions:\n{}", print::go_json(&display::part(all)?, "  "))),
        None => Ok(text),
    }
}

fn rfc_850(time: Time) -> Result<String> {
    let at = OffsetDateTime::from_unix_timestamp(time.unix().0)?;
    let ((year, month, day), (hour, minute, second)) = (at.to_calendar_date(), at.to_hms());
    let (weekday, month, year) = (at.weekday(), month.to_string(), year % 100);
    Ok(format!("{weekday}, {day:02}-{month:.3}-{year:02} {hour:02}:{minute:02}:{second:02} UTC"))
}
