package scheduler

// abilityOf returns a launcher as the optional interface T, such as [Prestarter]. A launcher that only wraps another
// one keeps all of that one's abilities if it has the method Unwrap.
func abilityOf[T any](launcher any) (T, bool) {
	ability, ok := launcher.(T)
	if wrapper, isWrapper := launcher.(interface{ Unwrap() Launcher }); isWrapper && !ok {
		return abilityOf[T](wrapper.Unwrap())
	}
	return ability, ok
}
