//! What the steps of a built-in system leave for later ones: one value of each type.

use std::{any::Any, cell::OnceCell};

/// A list that grows by a default value at the first use of a type, so that reading needs no
/// `&mut`.
#[derive(Default)]
pub(crate) struct State(OnceCell<(Box<dyn Any + Send>, Box<Self>)>);

impl State {
    pub(crate) fn get<T: Any + Default + Send>(&self) -> &T {
        let (value, rest) = self.0.get_or_init(|| (Box::new(T::default()), Box::default()));
        value.downcast_ref().unwrap_or_else(|| rest.get())
    }

    pub(crate) fn get_mut<T: Any + Default + Send>(&mut self) -> &mut T {
        self.get::<T>();
        let (value, rest) = self.0.get_mut().expect("reading has filled the cell");
        value.downcast_mut().unwrap_or_else(|| rest.get_mut())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_type_keeps_its_own_value() {
        let mut state = State::default();
        assert_eq!(*state.get::<u8>(), 0);
        state.get_mut::<String>().push('a');
        *state.get_mut::<u8>() = 7;
        assert_eq!((*state.get::<u8>(), state.get::<String>().as_str()), (7, "a"));
    }
}
