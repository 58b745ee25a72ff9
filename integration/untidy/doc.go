// Package untidy checks guarantee G9 of docs/promises.md, "Nothing fails unnoticed", on simulated fleets that are never
// healthy. Machines are dead, off at night, flapping, hanging or failing at random. Operators kill, rerun, mark, edit,
// remove and restore, and leaders die.
//
// A world runs the real state machine, the real pacing of reports and the real delivery to webhooks. A small leader and
// a virtual clock replace Raft, the scheduler and the wrappers, so that hours take milliseconds. Package sim covers
// those parts. A seed always produces the same history.
//
// The world writes a history: what the commands did, what the operators did, what the webhooks received, and what the
// API's summaries and the metrics answered. The checker (check_*_test.go) reads only that history, and imports nothing
// from the product. It doesn't predict the messages.
// It works out which problems were certainly open and which may have been, and objects only to what no reading of the
// manual allows.
//
// These environment variables control TestNothingFailsUnnoticed:
//
//   - UNTIDY_SEEDS is the number of seeds to run.
//   - UNTIDY_FROM is the first seed.
//   - UNTIDY_SEED selects a single seed, and prints the history of each job that breaks a rule.
package untidy
