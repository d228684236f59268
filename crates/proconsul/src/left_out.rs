//! Commands of Consul that proconsul leaves out on purpose. Each takes any arguments, prints its reason, and exits with 1.

pub(crate) const EXEC: &str = "`exec` is left out of proconsul: it lets whoever may write a key and fire an event run any command on \
    every node, and Consul disables it by default for that reason. Use SSH, or `event` with a watch that runs a fixed program";

pub(crate) const PROXY: &str = "`connect proxy` is left out of proconsul: Consul's built-in proxy is not meant for production, and \
    lacks most features of the service mesh. Use `connect envoy`, which takes -sidecar-for and -proxy-id too";
