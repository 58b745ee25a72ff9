// Package failure chooses the message of a failed command, and groups similar messages. The web pages, the API and
// notifications all use it, so that they name the same cause.
//
// [FindMessage] picks the line of an output that explains a failure. [ParsedLine] splits a line into its fixed text and
// its values, such as numbers. [Group] describes similar lines with one text, and [CauseCounter] groups a run's
// failures. The package does no I/O and starts no goroutines.
//
// [Group.ReparseMachineNameAsText] finds the other group for a line that names its own machine, if other machines name
// it too.
package failure
