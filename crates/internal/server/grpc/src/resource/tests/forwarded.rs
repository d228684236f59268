//! Reads and writes that followers forward to the leader.
use proconsul_proto::{
    pbstatus, pbstorage,
    pbstorage::forwarding_service_server::{ForwardingService, ForwardingServiceServer},
};
use proconsul_types::GrpcListener;
use prost::Message;

use super::*;
use crate::{
    resource::{
        Forwarding,
        backend::{Backend, Consistency, StorageError},
    },
    test_server,
};

/// Storage of a follower whose own store stays empty.
fn follower(leader: Forwarding) -> Backend {
    let context = test_server::following("leader");
    let cluster =
        test_server::cluster(&context, GrpcListener::RaftForwarding, Some(ForwardingServiceServer::new(leader)));
    Backend { context, cluster: Some(cluster) }
}

fn write(resource: Resource) -> Request<pbstorage::WriteRequest> {
    Request::new(pbstorage::WriteRequest { resource: Some(resource) })
}

fn read(id: Id) -> Request<pbstorage::ReadRequest> {
    Request::new(pbstorage::ReadRequest { id: Some(id) })
}

#[tokio::test]
async fn a_follower_writes_and_reads_what_the_leader_has() {
    let world = World::new();
    let forwarding = world.forwarding();
    let made = Resource { id: Some(Id { uid: "u".into(), ..id(artist(), "a") }), ..an_artist("a") };
    let written = forwarding.write(write(made.clone())).await.unwrap().into_inner().resource.unwrap();
    assert_eq!(written, Resource { version: "11".into(), ..made.clone() });
    assert_eq!(world.read(id(artist(), "a")).await.unwrap(), written);
    assert_eq!(forwarding.read(read(id(artist(), "a"))).await.unwrap().into_inner().resource, Some(written.clone()));
    let list = pbstorage::ListRequest {
        r#type: Some(kind("demo", "v1", "Artist")),
        tenancy: Some(tenancy("*", "*")),
        name_prefix: "a".into(),
    };
    let listed = forwarding.list(Request::new(list)).await.unwrap().into_inner().resources;
    assert_eq!(listed, [written], "whatever the version of the type");
    assert_eq!(code(forwarding.write(write(made.clone()))).await.0, Code::Aborted);
    let another = Resource { id: Some(Id { uid: "w".into(), ..id(artist(), "a") }), ..made.clone() };
    assert_eq!(code(forwarding.write(write(another))).await.0, Code::AlreadyExists);
    assert_eq!(code(forwarding.read(read(id(artist(), "b")))).await.0, Code::NotFound);
    let delete = |version: &str| pbstorage::DeleteRequest { id: made.id.clone(), version: version.into() };
    assert_eq!(code(forwarding.delete(Request::new(delete("7")))).await.0, Code::Aborted);
    forwarding.delete(Request::new(delete("11"))).await.unwrap();
    assert_eq!(code(forwarding.read(read(id(artist(), "a")))).await.0, Code::NotFound);
}

#[tokio::test]
async fn another_version_of_a_type_is_told_with_what_is_stored() {
    let world = World::new();
    let made = world.write(an_artist("a")).await.unwrap();
    let older = kind("demo", "v1", "Artist");
    let status = world.forwarding().read(read(id(older.clone(), "a"))).await.unwrap_err();
    assert_eq!(status.code(), Code::OutOfRange);
    let whole = pbstatus::Status::decode(status.details()).unwrap();
    assert_eq!((whole.code, &*whole.message), (Code::OutOfRange as i32, status.message()));
    let details = pbstorage::GroupVersionMismatchErrorDetails::decode(&*whole.details[0].value).unwrap();
    assert_eq!((details.requested_type, details.stored), (Some(older), Some(made)));
}

#[tokio::test]
async fn no_id_in_the_log_lacks_a_part_that_consul_dereferences() {
    let partial = Resource { owner: Some(Id::default()), ..Resource::default() };
    let stored = World::new().forwarding().write(write(partial)).await.unwrap().into_inner().resource.unwrap();
    for id in [stored.id.unwrap(), stored.owner.unwrap()] {
        assert!(id.r#type.is_some() && id.tenancy.is_some());
    }
}

#[tokio::test]
async fn requests_that_say_nothing_harm_nobody() {
    let forwarding = World::new().forwarding();
    assert_eq!(code(forwarding.read(blank())).await.0, Code::NotFound);
    assert_eq!(code(forwarding.list(blank())).await.0, Code::Ok);
    assert_eq!(code(forwarding.delete(blank())).await.0, Code::Ok);
    assert_eq!(code(forwarding.write(blank())).await.0, Code::Ok);
}

#[tokio::test]
async fn a_follower_gets_the_leaders_answers_and_errors() {
    let follower = follower(World::new().forwarding());
    let with_uid = |uid: &str| Resource { id: Some(Id { uid: uid.into(), ..id(artist(), "a") }), ..an_artist("a") };
    let written = follower.write_cas(with_uid("u")).await.unwrap();
    assert!(matches!(follower.write_cas(with_uid("u")).await, Err(StorageError::CasFailure)));
    assert!(matches!(follower.write_cas(with_uid("w")).await, Err(StorageError::WrongUid)));
    assert_eq!(follower.read(Consistency::Strong, &id_of(&written)).await.unwrap(), written);
    assert!(matches!(follower.read(Consistency::Eventual, &id_of(&written)).await, Err(StorageError::NotFound)));
    let older = follower.read(Consistency::Strong, &id(kind("demo", "v1", "Artist"), "a")).await;
    assert!(matches!(older, Err(StorageError::OtherVersion { stored, .. }) if stored == written));
    let all = pbstorage::ListRequest { r#type: Some(artist()), tenancy: Some(tenancy("*", "*")), ..Default::default() };
    assert_eq!(follower.list(Consistency::Strong, all).await.unwrap().len(), 1);
    follower.delete_cas(id_of(&written), written.version.clone()).await.unwrap();
    assert!(matches!(follower.read(Consistency::Strong, &id_of(&written)).await, Err(StorageError::NotFound)));
}

#[tokio::test]
async fn a_deposed_leader_answers_no_consistent_read() {
    let read = follower(Forwarding::new(&test_server::deposed())).read(Consistency::Strong, &id(artist(), "a")).await;
    assert_eq!(read.unwrap_err().to_string(), "cannot satisfy consistency requirements: No cluster leader");
}
