package main

import (
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// request is a command and the envelope that names its sender.
type request struct {
	envelope fsm.Envelope
	command  fsm.Command
}

// callers lists the users. Two tokens have the same name, and one is limited to a group that few jobs are in.
var callers = []fsm.Envelope{
	{Actor: "ann", TokenHash: model.Digest{1}, KeyPrefix: "1/"},
	{Actor: "ann", TokenHash: model.Digest{2}, KeyPrefix: "2/"},
	{Actor: "bob", KeyPrefix: "bob/"},
	{Actor: "bob"},
	{Actor: "eve", TokenHash: model.Digest{3}, KeyPrefix: "3/", Groups: []string{"h"}},
}

// applyAsUser applies a user's command, and returns its result. Sometimes a node then repeats an earlier command.
func (w *world) applyAsUser(c fsm.Command) any {
	sent := request{callers[0], c}
	if w.has("several users", 50) {
		sent.envelope = pick(w, callers...)
	}
	if w.chance(85) {
		sent.envelope.CommandID = uint64(len(w.entries))
	}
	w.requests = append(w.requests, sent)

	result := w.applyRequests(sent)
	if w.has("repeated commands", 40) && w.chance(40) {
		w.applyRequests(pick(w, w.requests...))
	}
	return result
}
