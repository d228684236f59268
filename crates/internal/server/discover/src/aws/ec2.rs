//! Running instances of EC2 that have a tag.
use super::{Api, texts, xml};
use crate::{Error, Result, entry::Arguments};

/// Instances in a page, each of about 5 KB.
const PAGE_SIZE: &str = "500";

pub(super) async fn addresses(api: &Api<'_>, arguments: &Arguments) -> Result<Vec<String>> {
    // An unknown type means the default, as in Consul.
    let field = match arguments.get("addr_type") {
        Some("public_v4") => "ipAddress",
        Some("public_v6") => "networkInterfaceSet/item/ipv6AddressesSet/item/ipv6Address",
        _ => "privateIpAddress",
    };
    let path = format!("reservationSet/item/instancesSet/item/{field}");
    let tag = format!("tag:{}", arguments.get("tag_key").unwrap_or_default());
    let mut found = Vec::new();
    let mut token: Option<String> = None;
    loop {
        let mut form = vec![
            ("Action", "DescribeInstances"),
            ("Version", "2016-11-15"),
            ("Filter.1.Name", &tag),
            ("Filter.1.Value.1", arguments.get("tag_value").unwrap_or_default()),
            ("Filter.2.Name", "instance-state-name"),
            ("Filter.2.Value.1", "running"),
            ("MaxResults", PAGE_SIZE),
        ];
        form.extend(token.as_deref().map(|token| ("NextToken", token)));
        let page = api.query(&form).await.map_err(|cause| cause.during("ec2:DescribeInstances"))?;
        let page = xml(&page)?;
        let root = page.root_element();
        if root.tag_name().name() != "DescribeInstancesResponse" {
            return Err(Error::new("the response is not EC2's: check the endpoint"));
        }
        found.extend(texts(root, &path).into_iter().map(str::to_owned));
        token = texts(root, "nextToken").pop().map(str::to_owned);
        if token.is_none() {
            return Ok(found);
        }
    }
}
