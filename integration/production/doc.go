// Package production tests the deployment of docs/production.md as a whole, by running that page's commands.
//
// The script "hosts" provides the hosts, with systemd and Salt. The tests use only what an operator has: shell commands
// on those hosts, the log that the jobs' commands write, and the messages that the chat and the pager receive. They
// import nothing from the product, so they also run against the programs of another commit.
//
// Run them with "make test-production"; docs/testing.md lists the options.
package production
