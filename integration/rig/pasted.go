package rig

// AsPasted returns a script for bash that runs a block of the manual as a person's shell does: it goes on after a
// command fails. The script itself then fails at its end.
func AsPasted(block string) string {
	return "failed=0; trap failed=1 ERR\n" + block + "\nexit $(($? || failed))"
}
