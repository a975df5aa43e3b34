package fsm

// Kinds returns every kind of record, in ascending order.
func Kinds() []Kind {
	all := make([]Kind, 0, numKinds-1)
	for k := Kind(1); k.valid(); k++ {
		all = append(all, k)
	}
	return all
}
