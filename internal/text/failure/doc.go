// Package failure chooses the message of a failed command, and groups similar messages. The web pages, the API and
// notifications all use it, so that they name the same cause.
//
// [MessageForTarget] picks the line of an output that explains a failure. [ParsedLine] splits a line into its fixed
// text and its values, such as numbers. [Group] describes similar lines with one text, and [CauseCounter] groups a
// run's failures. The package does no I/O and starts no goroutines.
//
// A machine's own name counts as a value. So "cannot reach db1" is parsed differently on db1 than on other machines.
// [Group.ReparseMachineNameAsText] lets the caller group such lines together.
package failure
