//! A job queue with a typed error, an upload, a stream of progress and a deadline: `cargo run -p proconsul-rpc --example jobs`.
//! With the arguments `serve ADDRESS` it only serves.
use std::time::Duration;

use proconsul_rpc::{CallOptions, Client, Result, Server, Streaming, TypedError, Watched};

#[derive(Debug, PartialEq, serde::Serialize, serde::Deserialize, thiserror::Error)]
pub(crate) enum JobError {
    #[error("{name} is queued already")]
    Duplicate { name: String },
    #[error("there is no job {0}")]
    Unknown(usize),
}

#[proconsul_rpc::service]
pub(crate) trait Jobs {
    /// Returns the job's number. `owner` is optional, so it could be added without breaking older programs.
    #[rpc(typed_error)]
    async fn submit(&self, name: String, owner: Option<String>) -> Result<usize, JobError>;
    /// Returns the size of the job's input.
    async fn upload(&self, job: usize, lines: Streaming<String>) -> Result<usize>;
    #[rpc(typed_error, repeatable)]
    async fn progress(&self, job: usize) -> Result<Streaming<u8, JobError>, JobError>;
    #[rpc(watch)]
    async fn queue(&self) -> Result<Watched<Vec<String>>>;
}

#[derive(Default)]
pub(crate) struct Queue(Watched<Vec<String>>);

impl Queue {
    fn find(&self, job: usize) -> Result<(), JobError> {
        if (1..=self.0.get().len()).contains(&job) { Ok(()) } else { Err(JobError::Unknown(job)) }
    }
}

impl Jobs for Queue {
    async fn submit(&self, name: String, owner: Option<String>) -> Result<usize, JobError> {
        let name = owner.map_or(name.clone(), |owner| format!("{owner}/{name}"));
        self.0.update(|queue| {
            if queue.contains(&name) {
                return Err(JobError::Duplicate { name });
            }
            queue.push(name);
            Ok(queue.len())
        })
    }

    async fn upload(&self, job: usize, mut lines: Streaming<String>) -> Result<usize> {
        self.find(job)?;
        let mut bytes = 0;
        while let Some(line) = lines.message().await? {
            bytes += line.len();
        }
        Ok(bytes)
    }

    async fn progress(&self, job: usize) -> Result<Streaming<u8, JobError>, JobError> {
        self.find(job)?;
        Ok(Streaming::produce(async |progress| {
            for percent in [25, 50, 75, 100] {
                tokio::time::sleep(Duration::from_millis(20)).await;
                progress.send(percent).await;
            }
            Ok(())
        }))
    }

    async fn queue(&self) -> Result<Watched<Vec<String>>> {
        Ok(self.0.clone())
    }
}

#[tokio::main]
pub(crate) async fn main() -> Result<()> {
    let builder = Server::builder().service(JobsServer::new(Queue::default()));
    if std::env::args().nth(1).as_deref() == Some("serve") {
        let server = builder.bind(std::env::args().nth(2).ok_or("usage: jobs serve ADDRESS")?).await?;
        println!("listening {}", server.address());
        return std::future::pending().await;
    }
    let server = builder.bind("127.0.0.1:0").await?;
    let jobs = JobsClient::new(&Client::connect(server.address()).await?);

    let job = jobs.submit("backup".into(), None).await?;
    if let Err(TypedError::Declared(JobError::Duplicate { name })) = jobs.submit("backup".into(), None).await {
        println!("{name} is not queued twice");
    }
    println!("uploaded {} bytes", jobs.upload(job, Streaming::of(["/etc".into(), "/srv".into()])).await?);

    let mut progress = jobs.with_options(CallOptions::new().timeout(Duration::from_secs(30))).progress(job).await?;
    while let Some(percent) = progress.message().await? {
        println!("{percent} %");
    }
    Ok(())
}
