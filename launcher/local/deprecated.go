package local

// DefaultBase is the former name of [DefaultStateBaseDir].
//
// Deprecated: Use [DefaultStateBaseDir].
func DefaultBase() string {
	return DefaultStateBaseDir()
}
