//! The reasons for which a server does not load its data.

use crate::storage::damage::Damage;
use crate::storage::error::StorageError;
use crate::storage::layout::Layout;
use crate::storage::state::member_state;

pub(super) type Checked<T = ()> = Result<T, Obstacle>;

pub(super) enum Obstacle {
    /// An earlier run has found damage, and the member has not resynced since.
    Recovering,
    /// The error proves that data is lost.
    Damage(StorageError),
    /// The operator has to act. Nothing is recorded.
    Refusal(StorageError),
}

impl Obstacle {
    /// The error of a caller that cannot resync.
    pub fn into_error(self, layout: &Layout) -> StorageError {
        match self {
            Self::Recovering => {
                let path = layout.snap_dir().join(member_state::FILE_NAME);
                StorageError::corrupt(&path, 0, "it marks this server as recovering")
            }
            Self::Damage(error) | Self::Refusal(error) => error,
        }
    }
}

impl From<StorageError> for Obstacle {
    /// A file that cannot be accessed proves nothing.
    fn from(error: StorageError) -> Self {
        match error {
            StorageError::Io { .. } | StorageError::Datadir(_) => Self::Refusal(error),
            _ => Self::Damage(error),
        }
    }
}

impl From<Damage> for Obstacle {
    fn from(damage: Damage) -> Self {
        Self::Damage(damage.into())
    }
}
