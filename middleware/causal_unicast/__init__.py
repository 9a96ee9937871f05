"""Station mail: causally ordered unicast with s-records (Manabe et al.). Start with `station`."""
