//! Running tasks of ECS that have a tag.
use serde_json::{Value, json};

use super::Api;
use crate::{
    Result,
    entry::Arguments,
    http::{items, object, text},
};

/// Most tasks that `DescribeTasks` takes.
const BATCH_SIZE: usize = 100;

pub(super) async fn addresses(api: &Api<'_>, arguments: &Arguments) -> Result<Vec<String>> {
    let clusters = match arguments.get("ecs_cluster") {
        Some(cluster) => vec![cluster.to_owned()],
        None => list(api, "ListClusters", json!({}), "clusterArns").await?,
    };
    let mut found = Vec::new();
    for cluster in &clusters {
        let mut query = json!({"cluster": cluster, "desiredStatus": "RUNNING"});
        if let Some(family) = arguments.get("ecs_family") {
            query["family"] = family.into();
        }
        for tasks in list(api, "ListTasks", query, "taskArns").await?.chunks(BATCH_SIZE) {
            let query = json!({"cluster": cluster, "tasks": tasks, "include": ["TAGS"]});
            let described = call(api, "DescribeTasks", &query).await?;
            found.extend(items(&described["tasks"]).iter().filter_map(|task| address(task, arguments)));
        }
    }
    Ok(found)
}

fn address(task: &Value, arguments: &Arguments) -> Option<String> {
    let is_wanted = |tag: &Value| {
        text(&tag["key"]) == arguments.get("tag_key") && text(&tag["value"]) == arguments.get("tag_value")
    };
    if task["desiredStatus"] != "RUNNING" || !items(&task["tags"]).iter().any(is_wanted) {
        return None;
    }
    let mut details = items(&task["attachments"]).iter().flat_map(|attachment| items(&attachment["details"]));
    text(&details.find(|detail| detail["name"] == "privateIPv4Address")?["value"]).map(str::to_owned)
}

/// Collects a list of ARNs from all pages.
async fn list(api: &Api<'_>, action: &str, mut query: Value, field: &str) -> Result<Vec<String>> {
    let mut all = Vec::new();
    loop {
        let page = call(api, action, &query).await?;
        all.extend(items(&page[field]).iter().filter_map(text).map(str::to_owned));
        let Some(token) = text(&page["nextToken"]) else { return Ok(all) };
        query["nextToken"] = token.into();
    }
}

async fn call(api: &Api<'_>, action: &str, query: &Value) -> Result<Value> {
    let headers = [
        ("Content-Type", "application/x-amz-json-1.1".to_owned()),
        ("X-Amz-Target", format!("AmazonEC2ContainerServiceV20141113.{action}")),
    ];
    let response = api.call(query.to_string(), headers.into()).await;
    response.and_then(|text| object(&text)).map_err(|cause| cause.during(&format!("ecs:{action}")))
}
