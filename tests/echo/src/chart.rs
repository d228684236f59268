//! Draws the CPU of the shop's calls in clear, as a part of the peer's at its best.
use crate::{
    measure::Results,
    report::{GRPC, NETRPC, Rivals, cpu_ratio, headline_label},
};

/// The legend, the systems and the colour of each kind of bar.
const COMPARISONS: [(&str, Rivals, &str); 2] =
    [("gRPC ÷ tonic", GRPC, "#2a6fbb"), ("net/rpc ÷ tarpc", NETRPC, "#d9822b")];
/// Pixels from the left edge to the bars, and the length of a bar whose ratio is 1.
const LEFT: f64 = 260.0;
const UNIT: f64 = 260.0;
const ROW: usize = 40;
const TOP: usize = 56;

pub fn draw(results: &Results) -> String {
    let rows: Vec<_> = results.cells.iter().filter_map(|cell| Some((headline_label(cell)?, cell))).collect();
    let (bottom, peer) = (TOP + ROW * rows.len(), LEFT + UNIT);
    let mut svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"840\" height=\"{}\" font-family=\"sans-serif\" font-size=\"13\">\n\
         <rect width=\"100%\" height=\"100%\" fill=\"white\"/>\n\
         <text x=\"10\" y=\"20\" font-weight=\"bold\">CPU of client and server for a call, as a part of the peer's (shorter is better)</text>\n\
         <line x1=\"{peer}\" x2=\"{peer}\" y1=\"{}\" y2=\"{bottom}\" stroke=\"gray\"/>\n\
         <text x=\"{peer}\" y=\"{}\" text-anchor=\"middle\" fill=\"gray\">the peer at its best</text>\n",
        bottom + 26,
        TOP - 4,
        bottom + 16,
    );
    for (row, (label, _)) in rows.iter().enumerate() {
        svg += &format!("<text x=\"10\" y=\"{}\">{label}</text>\n", TOP + ROW * row + 20);
    }
    for (place, (name, rivals, colour)) in COMPARISONS.into_iter().enumerate() {
        svg += &format!("<text x=\"{}\" y=\"42\" fill=\"{colour}\">■ {name}</text>\n", LEFT + 120.0 * place as f64);
        for (row, (_, cell)) in rows.iter().enumerate() {
            let Some(ratio) = cpu_ratio(cell, rivals) else { continue };
            let y = TOP + ROW * row + 16 * place;
            svg += &format!(
                "<rect x=\"{LEFT}\" y=\"{y}\" width=\"{:.0}\" height=\"14\" fill=\"{colour}\"/>\
                 <text x=\"{:.0}\" y=\"{}\">{ratio:.2}</text>\n",
                ratio * UNIT,
                LEFT + ratio * UNIT + 6.0,
                y + 12,
            );
        }
    }
    svg + "</svg>\n"
}
