//! Bounds the connections of each user to the local socket, so that no user can take the
//! descriptors that agents and root need.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Connections of one user.
const OF_ONE: usize = 64;
/// Connections of all users together.
const OF_ALL: usize = 512;

/// The number of connections by user id.
#[derive(Debug, Clone, Default)]
pub(crate) struct Seats(Arc<Mutex<BTreeMap<u32, usize>>>);

/// Counts as a connection until it is dropped.
#[derive(Debug)]
pub(crate) struct Seat {
    seats: Seats,
    uid: u32,
}

impl Seats {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<u32, usize>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts another connection of a user, or says why there is no room for it.
    pub(crate) fn take(&self, uid: u32) -> Result<Seat, String> {
        let mut taken = self.lock();
        if taken.get(&uid).is_some_and(|own| *own >= OF_ONE) {
            return Err(format!("you have {OF_ONE} connections to crmd already"));
        }
        if taken.values().sum::<usize>() >= OF_ALL {
            return Err(format!("users other than root have {OF_ALL} connections to crmd already"));
        }
        *taken.entry(uid).or_default() += 1;
        Ok(Seat { seats: self.clone(), uid })
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        let mut taken = self.seats.lock();
        taken.entry(self.uid).and_modify(|own| *own -= 1);
        taken.retain(|_, own| *own > 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_user_leaves_room_for_others_and_all_together_have_a_bound() {
        let seats = Seats::default();
        let all_of = |uid| (0..1000).filter_map(|_| seats.take(uid).ok()).collect::<Vec<_>>();
        let mut held: Vec<Vec<Seat>> = (1000..1010).map(all_of).collect();
        assert_eq!(held.iter().map(Vec::len).collect::<Vec<_>>(), [&[64; 8][..], &[0; 2]].concat());
        held[0].truncate(60);
        assert_eq!(all_of(1009).len(), 4);
    }
}
