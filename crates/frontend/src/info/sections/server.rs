//! The sections Server, TLS, CPU and Cluster of INFO: facts about the process.

use std::path::Path;

use raft::Clock;

use super::Lines;
use crate::service::Service;

pub(super) fn server(node: &Service, lines: &mut Lines) {
    let now_ms = node.clock.wall_ms();
    let uptime_seconds = node.process.uptime_seconds(now_ms);
    lines.add("redis_version", &node.config.current().redis_version);
    lines.add("server_name", "cairn");
    lines.add("cairn_version", env!("CARGO_PKG_VERSION"));
    lines.add(
        "redis_mode",
        if node.control.cluster().is_some() && !lines.asker.is_proxy_client { "cluster" } else { "standalone" },
    );
    lines.add("os", std::env::consts::OS);
    lines.add("arch_bits", usize::BITS);
    lines.add("process_id", std::process::id());
    lines.add("run_id", &node.process.run_id);
    // This id is the same on all nodes of a cluster, or of a replicated server.
    let meta = node.control.cluster().and_then(|cluster| cluster.meta()).map(|meta| meta.id());
    let meta = meta.or_else(|| node.control.upstream()?.cluster());
    if let Some(id) = meta.or_else(|| node.control.home().group().map(|group| group.id())) {
        lines.add("cairn_cluster_id", id);
    }
    lines.add("tcp_port", node.config.current().client_port());
    lines.add("server_time_usec", now_ms * 1000);
    lines.add("uptime_in_seconds", uptime_seconds);
    lines.add("uptime_in_days", uptime_seconds / 86_400);
    lines.add("config_file", node.config.file().map(Path::to_string_lossy).unwrap_or_default());
    // Every connection is served by an I/O thread.
    lines.add("io_threads_active", 1);
    lines.add("availability_zone", &node.config.current().availability_zone);
    lines.add("cairn_host", &node.config.current().cairn_host);
}

pub(super) fn cpu(node: &Service, lines: &mut Lines) {
    if let Some(times) = (node.process.cpu_times)() {
        lines.write(format_args!("used_cpu_sys:{:.6}\r\n", times.system.as_secs_f64()));
        lines.write(format_args!("used_cpu_user:{:.6}\r\n", times.user.as_secs_f64()));
        lines.write(format_args!("used_cpu_sys_children:{:.6}\r\n", times.children_system.as_secs_f64()));
        lines.write(format_args!("used_cpu_user_children:{:.6}\r\n", times.children_user.as_secs_f64()));
    }
}

pub(super) fn tls(node: &Service, lines: &mut Lines) {
    (node.process.certificates)().into_iter().for_each(|(name, value)| lines.add(name, value));
}

pub(super) fn cluster(node: &Service, lines: &mut Lines) {
    lines.add("cluster_enabled", u8::from(node.control.cluster().is_some() && !lines.asker.is_proxy_client));
}

pub(super) fn modules(node: &Service, lines: &mut Lines) {
    for commands::ModuleManifest { name, version, .. } in control::loaded_modules(&node.control).listed() {
        lines.add("module", format!("name={name},ver={version},api=1,filters=0,usedby=[],using=[],options=[]"));
    }
}
