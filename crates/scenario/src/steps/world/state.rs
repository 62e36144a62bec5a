//! Storage in which the steps of a scenario leave values for later steps. It holds one value of
//! each type, so a group of steps can keep state without a field of its own in the `World`.

use std::{any::Any, cell::OnceCell};

/// A map from a type to one value of that type, which starts as the type's default.
///
/// It is a linked list of `OnceCell`s, so that the first read can add a value without `&mut`.
#[derive(Default)]
pub struct TypeMap {
    first: OnceCell<TypeMapEntry>,
}

struct TypeMapEntry {
    value: Box<dyn Any + Send>,
    rest: Box<TypeMap>,
}

impl TypeMap {
    pub fn get<T: Any + Default + Send>(&self) -> &T {
        let TypeMapEntry { value, rest } = self
            .first
            .get_or_init(|| TypeMapEntry { value: Box::new(T::default()), rest: Box::default() });
        value.downcast_ref().unwrap_or_else(|| rest.get())
    }

    pub fn get_mut<T: Any + Default + Send>(&mut self) -> &mut T {
        // Adds the default value if the type has none yet.
        self.get::<T>();

        let TypeMapEntry { value, rest } =
            self.first.get_mut().expect("reading has filled the cell");
        value.downcast_mut().unwrap_or_else(|| rest.get_mut())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_type_keeps_its_own_value() {
        let mut state = TypeMap::default();
        assert_eq!(*state.get::<u8>(), 0);
        state.get_mut::<String>().push('a');
        *state.get_mut::<u8>() = 7;
        assert_eq!((*state.get::<u8>(), state.get::<String>().as_str()), (7, "a"));
    }
}
