use metrics::{counter, gauge, histogram, with_local_recorder};

use super::*;
use crate::MetricsSettings;

#[test]
fn an_interval_has_only_what_was_recorded_in_it() {
    let (recorder, mut baseline) = (MemoryRecorder::default(), Baseline::new(10));
    let names = Names::new(&MetricsSettings::default(), "h");
    let record = |counts: &[u64], samples: &[f64]| {
        with_local_recorder(&recorder, || {
            gauge!("g").set(1.5);
            counts.iter().for_each(|count| counter!("c", "k" => "v").increment(*count));
            samples.iter().for_each(|sample| histogram!("s").record(*sample));
        });
    };
    record(&[100], &[0.5, 900.0]);
    assert_eq!(baseline.read(&recorder, None).to_json(&names)["Samples"][0]["Max"], 900);
    assert_eq!(baseline.read(&recorder, Some(20)).to_json(&names)["Counters"][0]["Sum"], 100);

    record(&[1, 4, 7], &[2.0]);
    let expected = json!({
        "Timestamp": "1970-01-01 00:00:20 +0000 UTC",
        "Gauges": [{"Name": "consul.h.g", "Value": 1.5, "Labels": {}}],
        "Points": [],
        "Counters": [{"Name": "consul.c", "Count": 3, "Rate": 1.2, "Sum": 12, "Min": 1, "Max": 7, "Mean": 4, "Stddev": 3,
            "Labels": {"k": "v"}}],
        "Samples": [{"Name": "consul.s", "Count": 1, "Rate": 0.2, "Sum": 2, "Min": 2, "Max": 2, "Mean": 2, "Stddev": 0,
            "Labels": {}}],
    });
    assert_eq!(baseline.read(&recorder, Some(30)).to_json(&names), expected);

    let idle = baseline.read(&recorder, Some(40)).to_json(&names);
    assert_eq!((&idle["Counters"], &idle["Samples"]), (&json!([]), &json!([])));
}
