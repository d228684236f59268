use std::{
    io::{BufRead, BufReader},
    process::{Child, Command, Stdio},
};

use serde_json::{Value, json};

use proconsul_http_client::bounded::{Method, Trust};

use super::{World, ok};
use crate::{
    Environment,
    aws::{Credentials, Post},
    http::{self, Http},
};

const REGION: &str = "eu-west-1";

struct Moto {
    process: Child,
    url: String,
}

impl Moto {
    fn start() -> Self {
        let mut command = Command::new("moto_server");
        command
            .args(["-H", "127.0.0.1", "-p", "0"])
            .env("AWS_EC2_METADATA_DISABLED", "true")
            .env("MOTO_EC2_LOAD_DEFAULT_AMIS", "false");
        let process = command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .expect("moto_server is on the PATH");
        let mut moto = Self { process, url: String::new() };
        let mut log = BufReader::new(moto.process.stderr.take().unwrap()).lines().map_while(Result::ok);
        moto.url = log.find_map(|line| Some(line.split_once("Running on ")?.1.trim().to_owned())).expect("moto starts");
        std::thread::spawn(move || log.count());
        moto
    }

    /// Calls a service with a form, or with JSON if there is an action of ECS.
    async fn call(&self, environment: &Environment, service: &str, action: Option<&str>, body: String) -> String {
        let mut post = Post::new(self.url.clone(), service, REGION, body, Default::default());
        if let Some(action) = action {
            post.headers.insert("X-Amz-Target", format!("AmazonEC2ContainerServiceV20141113.{action}"));
            post.headers.insert("Content-Type", "application/x-amz-json-1.1".to_owned());
        }
        let http = Http::new(environment, Trust::System).unwrap();
        let request = http.request(Method::POST, http::url(&self.url, &[]).unwrap()).body(post.body.clone());
        let headers = post.signed(&Credentials::new("a", "b", None), std::time::SystemTime::now()).await.unwrap();
        let request = headers.into_iter().fold(request, |request, (name, value)| request.header(name, value));
        // moto loads the code of a service at its first request.
        let request = request.timeout(std::time::Duration::from_secs(300));
        http.text(request).await.unwrap_or_else(|error| panic!("{}: {error}", post.body))
    }
}

impl Drop for Moto {
    fn drop(&mut self) {
        let _ended = self.process.kill().and_then(|()| self.process.wait());
    }
}

fn element<'x>(xml: &'x str, name: &str) -> &'x str {
    xml.split_once(&format!("<{name}>")).unwrap().1.split_once('<').unwrap().0
}

#[tokio::test]
#[ignore = "needs moto"]
async fn instances_and_tasks_of_moto_are_found() {
    let moto = Moto::start();
    let mut world = World::new(|_| ok("")).await;
    let token = world.write("token", "a web identity");
    world.set("AWS_ENDPOINT_URL", &moto.url).set("AWS_WEB_IDENTITY_TOKEN_FILE", &token);
    world.set("AWS_ROLE_ARN", "arn:aws:iam::123456789012:role/consul");
    let environment = world.environment();
    moto.call(&environment, "sts", None, "Action=GetCallerIdentity&Version=2011-06-15".to_owned()).await;
    let ec2 =
        async |form: &str| moto.call(&environment, "ec2", None, format!("Version=2016-11-15&Action={form}")).await;
    let run = async |role: &str| {
        let tag =
            "TagSpecification.1.ResourceType=instance&TagSpecification.1.Tag.1.Key=role&TagSpecification.1.Tag.1.Value";
        ec2(&format!("RunInstances&ImageId=ami-12345678&MinCount=1&MaxCount=1&{tag}={role}")).await
    };
    let (running, stopped) = (run("consul+server").await, run("consul+server").await);
    run("web").await;
    ec2(&format!("StopInstances&InstanceId.1={}", element(&stopped, "instanceId"))).await;
    let entry = format!("provider=aws region={REGION} tag_key=role tag_value=\"consul server\"");
    assert_eq!(world.look_up(&entry).await, element(&running, "privateIpAddress"));
    assert_eq!(world.look_up(&format!("{entry} addr_type=public_v4")).await, element(&running, "ipAddress"));

    let ecs = async |action: &str, body: Value| {
        serde_json::from_str::<Value>(&moto.call(&environment, "ecs", Some(action), body.to_string()).await).unwrap()
    };
    ecs("CreateCluster", json!({"clusterName": "c"})).await;
    let containers = [json!({"name": "a", "image": "a", "memory": 64})];
    ecs("RegisterTaskDefinition", json!({"family": "f", "networkMode": "awsvpc", "containerDefinitions": containers}))
        .await;
    let (subnets, groups) = (ec2("DescribeSubnets").await, ec2("DescribeSecurityGroups").await);
    let network = json!({"subnets": [element(&subnets, "subnetId")], "securityGroups": [element(&groups, "groupId")]});
    let task = |role: &str| {
        json!({
            "cluster": "c", "taskDefinition": "f", "launchType": "FARGATE", "tags": [{"key": "role", "value": role}],
            "networkConfiguration": {"awsvpcConfiguration": network},
        })
    };
    ecs("RunTask", task("web")).await;
    let started = ecs("RunTask", task("consul server")).await;
    let details = http::items(&started["tasks"][0]["attachments"][0]["details"]);
    let address = &details.iter().find(|detail| detail["name"] == "privateIPv4Address").unwrap()["value"];
    assert_eq!(world.look_up(&format!("{entry} service=ecs")).await, address.as_str().unwrap());
}
