//! What commands do with data files. No running server executes this code.

pub(super) mod accept_loss;
pub(crate) mod deletion;
pub(crate) mod point_in_time;
pub(crate) mod restore;
