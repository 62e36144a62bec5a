first: a
