//! An error about a value's type or range has the path of that value, in each encoding.
use std::collections::BTreeMap;

use proconsul_rpc::internal::{Codec, Version};
use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Serialize, Deserialize)]
struct Order<Count, Price> {
    note: Option<String>,
    lines: Vec<Line<Count>>,
    by_name: BTreeMap<String, Price>,
    by_number: BTreeMap<u8, (bool, Price)>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Line<Count> {
    tags: Vec<String>,
    count: Count,
}

fn errors(sent: &impl Serialize) -> [String; 3] {
    [Codec::Consul, Codec::Standard, Codec::Consul.agreed(Some(Version::LATEST))]
        .map(|codec| codec.decode::<Order<u8, u8>>(&codec.encode(sent).unwrap()).unwrap_err().to_string())
}

#[test]
fn an_error_of_type_or_range_names_the_field() {
    fn order<Count, Price>(counts: impl IntoIterator<Item = Count>) -> Order<Count, Price> {
        let lines = counts.into_iter().map(|count| Line { tags: vec!["a".into(); 20], count }).collect();
        Order { note: None, lines, by_name: BTreeMap::new(), by_number: BTreeMap::new() }
    }
    for (errors, path) in [
        (errors(&order::<_, u8>([1, 2, 300])), "`lines[2].count`: "),
        (errors(&order::<_, u8>([1, -1])), "`lines[1].count`: "),
        (errors(&order::<_, u8>(["one"])), "`lines[0].count`: "),
        (errors(&order::<_, u8>([[1]])), "`lines[0].count`: "),
        (errors(&Order { by_name: [("a".into(), 1), ("tea".into(), 999)].into(), ..order([1]) }), "`by_name.tea`: "),
        (errors(&Order { by_number: [(7, (true, 999))].into(), ..order([1]) }), "`by_number.7[1]`: "),
    ] {
        assert!(errors.iter().all(|error| error.starts_with(path)), "{path}{errors:#?}");
    }
    assert!(errors(&"no order").iter().all(|error| !error.starts_with('`')));
}
