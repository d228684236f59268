//! `proconsul operator usage`.
use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use clap::Subcommand;
use serde_json::Value;

use crate::{
    api::{Fields, QueryFlags, Request},
    daily::output::line,
    print::printable,
};

/// Spaces between columns.
const GAP: usize = 6;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Count services, their instances and nodes, and the instances of the service mesh by kind.
    Instances {
        /// Count in all datacenters.
        #[arg(long)]
        all_datacenters: bool,
        /// Leave out the service mesh. Billable instances are those that are neither proxies, gateways nor Consul's servers.
        #[arg(long)]
        billable: bool,
        /// Show only the service mesh.
        #[arg(long)]
        connect: bool,
        #[command(flatten)]
        http: QueryFlags,
    },
}

/// Counts by the name of their datacenter.
type Usage<'a> = BTreeMap<String, &'a Value>;

pub(super) async fn run(command: &Command, json: bool) -> Result<()> {
    let Command::Instances { all_datacenters, billable, connect, http } = command;
    ensure!(!(*billable && *connect), "Cannot specify both -billable and -connect flags");
    let request = Request::get("/v1/operator/usage").switch("global", *all_datacenters).switch("stale", http.stale);
    let reply = http.client()?.json(request).await.context("Error fetching usage information")?;
    if json {
        return line(reply["Usage"].to_string());
    }
    let usage = sorted(&reply["Usage"]);
    if !connect {
        line(format!("Billable Service Instances Total: {}", total(&usage, BILLABLE)))?;
        for (datacenter, counts) in &usage {
            line(format!("{datacenter} Billable Service Instances: {}", counts[BILLABLE].number()))?;
        }
        line(format!("\nBillable Services\n{}\n", billable_table(&usage, *all_datacenters)))?;
        line(format!("\nNodes\n{}\n\n", nodes_table(&usage)))?;
    }
    if !billable {
        line(format!("Connect Services\n{}", connect_table(&usage, *all_datacenters)))?;
    }
    Ok(())
}

const BILLABLE: &str = "BillableServiceInstances";

fn sorted(object: &Value) -> Usage<'_> {
    object.as_object().into_iter().flatten().map(|(name, value)| (printable(name), value)).collect()
}

fn total(usage: &Usage<'_>, field: &str) -> u64 {
    usage.values().map(|counts| counts[field].number()).fold(0, u64::saturating_add)
}

fn nodes_table(usage: &Usage<'_>) -> String {
    let mut rows = vec!["Datacenter\tCount\t\t".to_owned()];
    rows.extend(usage.iter().map(|(datacenter, counts)| format!("{datacenter}\t{}", counts["Nodes"].number())));
    rows.extend(["\t".to_owned(), format!("Total\t{}", total(usage, "Nodes"))]);
    tabulated(&rows)
}

fn billable_table(usage: &Usage<'_>, is_global: bool) -> String {
    let rows = usage
        .iter()
        .map(|(name, counts)| format!("{name}\t{}\t{}", counts["Services"].number(), counts[BILLABLE].number()));
    let totals = format!("{}\t{}", total(usage, "Services"), total(usage, BILLABLE));
    instances_table("Services", rows.collect(), is_global.then_some(totals))
}

fn connect_table(usage: &Usage<'_>, is_global: bool) -> String {
    let (mut rows, mut sum) = (Vec::new(), 0_u64);
    for (datacenter, counts) in usage {
        for (kind, count) in sorted(&counts["ConnectServiceInstances"]) {
            rows.push(format!("{datacenter}\t{kind}\t{}", count.number()));
            sum = sum.saturating_add(count.number());
        }
    }
    instances_table("Type", rows, is_global.then(|| format!("\t{sum}")))
}

/// Each row begins with its datacenter. A table of one datacenter has neither that column nor totals.
fn instances_table(heading: &str, mut rows: Vec<String>, totals: Option<String>) -> String {
    rows.insert(0, format!("Datacenter\t{heading}\tService instances"));
    match totals {
        Some(totals) => rows.extend(["\t\t".to_owned(), format!("Total\t{totals}")]),
        None => rows = rows.iter().filter_map(|row| Some(row.split_once('\t')?.1.to_owned())).collect(),
    }
    tabulated(&rows)
}

/// Pads each cell that a tab follows to the width of its column. The spaces at the end of a line stay, as in Consul's output.
fn tabulated(rows: &[String]) -> String {
    let padded = |row: &String| row.split('\t').count() - 1;
    let width = |column| {
        let cells = rows.iter().filter(|row| column < padded(row)).filter_map(|row| row.split('\t').nth(column));
        cells.map(|cell| cell.chars().count()).max().unwrap_or_default() + GAP
    };
    let widths: Vec<usize> = (0..rows.iter().map(padded).max().unwrap_or_default()).map(width).collect();
    let text = |row: &String| {
        let widths = widths.iter().copied().take(padded(row)).chain([0]);
        row.split('\t')
            .zip(widths)
            .map(|(cell, width)| cell.to_owned() + &" ".repeat(width.saturating_sub(cell.chars().count())))
            .collect()
    };
    rows.iter().map(text).collect::<Vec<String>>().join("\n")
}
