package backup

// Tidy is the former name of [RemoveTempFiles].
//
// Deprecated: Use [RemoveTempFiles].
func Tidy(dir string) error {
	return RemoveTempFiles(dir)
}
