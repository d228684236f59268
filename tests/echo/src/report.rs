//! Prints the results as Markdown, and judges the goals.
use crate::{
    Shape, System,
    measure::{Cell, IdleMemory, Results},
};

const PEERS: [System; 4] = [System::Tonic, System::Tarpc, System::GrpcGo, System::GoNetrpc];

pub fn print(systems: &[System], results: &Results) {
    println!("In parentheses: the figure of proconsul-rpc divided by this one.\n");
    if !results.cells.is_empty() {
        print_cpu(systems, &results.cells);
    }
    if !results.memory.is_empty() {
        print_memory(&results.memory);
    }
    let cells = || results.cells.iter();
    let pipelined = cells().filter(|cell| cell.shape == Shape { connections: 1, in_flight: 64 });
    let server_memory = |system| Some(results.memory.iter().find(|row| row.system == system)?.server);
    let memory = server_memory(System::ProconsulRpc).zip(server_memory(System::Tonic));
    let memory = memory.map(|(ours, tonic)| ("the server".to_owned(), ours / tonic));

    print_goal("Less CPU for a call than each peer in every cell", ratios(cells(), &PEERS), |ratio| ratio < 1.0);
    print_goal("Half of tonic's CPU at 1x64", ratios(pipelined, &[System::Tonic]), |ratio| ratio <= 0.5);
    print_goal("A fifth of tonic's memory for an idle connection", Vec::from_iter(memory), |ratio| ratio <= 0.2);
    print_goal("The builder within 5 % of the bare crates", ratios(cells(), &[System::BareCrates]), |ratio| {
        ratio <= 1.05
    });
}

fn print_cpu(systems: &[System], cells: &[Cell]) {
    print_head("CPU for each call, µs", systems.iter().copied());
    for cell in cells {
        print_row(&label(cell), &cell.micros, 1);
    }
    println!();
}

fn print_memory(memory: &[IdleMemory]) {
    print_head("memory for each idle connection, bytes", memory.iter().map(|row| row.system));
    print_row("server", &memory.iter().map(|row| (row.system, row.server)).collect::<Vec<_>>(), 0);
    print_row("client", &memory.iter().map(|row| (row.system, row.client)).collect::<Vec<_>>(), 0);
    println!();
}

fn print_head(title: &str, systems: impl ExactSizeIterator<Item = System>) {
    let rule = "--:|".repeat(systems.len());
    let names: String = systems.map(|system| format!(" {system} |")).collect();
    println!("| {title} |{names}\n|---|{rule}");
}

fn print_row(label: &str, figures: &[(System, f64)], decimals: usize) {
    let column = |&(system, figure): &(System, f64)| match ratio(figures, system) {
        Some(ratio) if system != System::ProconsulRpc => format!(" {figure:.decimals$} ({ratio:.2}) |"),
        _ => format!(" {figure:.decimals$} |"),
    };
    println!("| {label} |{}", figures.iter().map(column).collect::<String>());
}

fn label(cell: &Cell) -> String {
    let size = match cell.bytes {
        bytes if bytes > 0 && bytes % 1024 == 0 => format!("{} KiB", bytes / 1024),
        bytes => format!("{bytes} bytes"),
    };
    format!("{size}, {}x{}", cell.shape.connections, cell.shape.in_flight)
}

fn ratio(figures: &[(System, f64)], other: System) -> Option<f64> {
    let figure = |wanted| Some(figures.iter().find(|(system, _)| *system == wanted)?.1);
    Some(figure(System::ProconsulRpc)? / figure(other)?)
}

/// Returns the measured ratios to these systems, each with its place.
fn ratios<'c>(cells: impl Iterator<Item = &'c Cell>, others: &[System]) -> Vec<(String, f64)> {
    let compare = |cell: &Cell, other| Some((format!("{other} at {}", label(cell)), ratio(&cell.micros, other)?));
    cells.flat_map(|cell| others.iter().filter_map(move |other| compare(cell, *other))).collect()
}

fn print_goal(goal: &str, ratios: Vec<(String, f64)>, holds: fn(f64) -> bool) {
    let describe = |(place, ratio): &(String, f64)| format!("{ratio:.3} for {place}");
    let misses: Vec<_> = ratios.iter().filter(|(_, ratio)| !holds(*ratio)).map(describe).collect();
    match ratios.iter().max_by(|left, right| left.1.total_cmp(&right.1)) {
        None => println!("- {goal}: not measured."),
        Some(worst) if misses.is_empty() => {
            println!("- {goal}: **holds**. The highest ratio of the {} measured is {}.", ratios.len(), describe(worst));
        }
        Some(_) => println!("- {goal}: **missed**, with {}.", misses.join("; ")),
    }
}
