//! The memory and the disk space of this server.

use crate::admin::facts::AdminContext;
use crate::admin::json::Json;
use crate::admin::{conf, host};
use crate::base::{disk_calls, sys};

/// In bytes. What is unknown or unlimited is null.
pub fn current(context: &AdminContext) -> Json {
    let bytes = |count: Option<u64>| Json::optional(count.and_then(|it| i64::try_from(it).ok()));
    // The page must not wait for a stalled disk.
    let responds = disk_calls::stall().is_none();
    let [data, log] = conf::directories(&context.config)
        .map(|dir| responds.then(|| sys::free_space(&dir).ok()).flatten());
    Json::object([
        ("memory_bytes", bytes(host::anonymous_bytes())),
        ("memory_limit_bytes", Json::optional(context.view.memory_limit().total())),
        ("data_dir_free_bytes", bytes(data)),
        ("log_dir_free_bytes", bytes(log)),
    ])
}
