// Package mutation holds mutation tests. Each patch file introduces a plausible bug that breaks one of Saltpeter's
// guarantees, and names the tests that must catch it. The patches are never part of the product.
//
// A patch begins with the lines "# what: …" and "# caught by: ./package TestName", followed by a unified diff. The line
// numbers in hunk headers are ignored. Instead, the removed lines of a hunk and their context must occur exactly once
// in the file. The description of a patch that disconnects a safeguard begins with its topic, such as "G7: ".
//
// `make test-system` checks that every patch still applies. `make mutations` applies each patch to a copy of the
// repository, runs the tests that it names, and fails if any of them still passes.
package mutation
