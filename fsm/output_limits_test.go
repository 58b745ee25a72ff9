package fsm

import (
	"bytes"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/outlog"
)

// outputBytesOnDisk returns the total size of the output segments.
func (h *harness) outputBytesOnDisk() int64 { return h.store.Output().Usage().Total }

// However many chunks a machine sends, the output store grows only by a bounded amount. Every byte that was sent is
// counted as either stored or truncated.
func TestOutputChunksHaveBoundedStorage(t *testing.T) {
	chunkKinds := []struct {
		name     string
		newChunk func(seq uint64) model.Update
	}{
		{"what was left out", func(seq uint64) model.Update {
			return model.Update{Kind: model.UpdateSkip, Seq: seq, SkippedBytes: 1, AtMillis: 1 << 63}
		}},
		{"a byte each", func(seq uint64) model.Update {
			return outputUpdate(seq, "x")
		}},
		{"nothing each", func(seq uint64) model.Update {
			return model.Update{Kind: model.UpdateOutput, Seq: seq}
		}},
	}

	for _, test := range chunkKinds {
		t.Run(test.name, func(t *testing.T) {
			h, ref := newGrantedTarget(t)
			job := h.store.state.definitionByDigest(h.run(ref.Run).Digest).job
			const sent = 5000
			before, updates := h.outputBytesOnDisk(), make([]model.Update, sent)
			for i := range updates {
				updates[i] = test.newChunk(uint64(i) + 1)
			}
			resp := h.report(ref, 1, updates...)
			got := h.target(ref)
			sample := test.newChunk(1)
			if size := sample.SkippedBytes + uint64(len(sample.Data)); resp.NextSeq != sent+1 ||
				got.StoredBytes+got.LeftOutBytes != sent*size {
				t.Errorf("%d chunks of %d bytes: next %d, %d stored, %d left out; want all accounted for",
					sent, size, resp.NextSeq, got.StoredBytes, got.LeftOutBytes)
			}

			maxGrowth := int64(maxStoredChunks(job)*45 + MaxStoredOutput(job))
			if growth := h.outputBytesOnDisk() - before; growth > maxGrowth {
				t.Errorf("the store grew by %d bytes, want at most %d", growth, maxGrowth)
			}
			if r := h.store.state.mutableRun(ref.Run); int64(r.outputSize()) != h.outputBytesOnDisk()-before {
				t.Errorf("outputSize = %d, want the %d bytes on disk", r.outputSize(), h.outputBytesOnDisk()-before)
			}

			if resp := h.report(ref, 1, resultUpdate(sent+1, 0)); !resp.Done {
				t.Errorf("response to the result = %+v, want Done", resp)
			}
		})
	}
}

// The largest number of chunks that a correct wrapper can send is stored completely. That is 1.5 times output_limit, in
// chunks of one byte.
func TestOutputChunksOfCorrectWrapperAreAllStored(t *testing.T) {
	h, job := newHarness(t), testJob("j")
	job.OutputLimit = 4000
	h.configure(model.DefaultSettings(), job)
	_, launch := h.launchRun("j", t0+1, "m")
	h.requestGrant(launch, 0, 1)
	ref := targetRef(launch, 0)
	for seq := uint64(1); seq <= uint64(job.OutputLimit)*3/2; seq++ {
		h.report(ref, 1, outputUpdate(seq, "x"))
	}
	if got := h.target(ref); got.LeftOutBytes != 0 || got.StoredBytes != uint64(job.OutputLimit)*3/2 {
		t.Errorf("target = %+v, want all output stored and none left out", got)
	}
}

// Since Rules2, the storage overhead of each chunk counts toward output_total, until its run is deleted. Before Rules2,
// no node counts it.
func TestChunkOverheadCountsTowardOutputTotal(t *testing.T) {
	tests := []struct {
		name  string
		rules Command
	}{{"before", &Rules1{}}, {"after", NewestRules()}}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			h, ref := newGrantedTargetWithRules(t, test.rules)
			h.report(ref, 1, outputUpdate(1, "x"), model.Update{Kind: model.UpdateSkip, Seq: 2, SkippedBytes: 7})
			r := h.store.state.mutableRun(ref.Run)
			key := outputKeyOf(ref)
			want := 1 + uint64(outlog.FrameOverhead(key, &outlog.Frame{Kind: outlog.Data, Seq: 1})+
				outlog.FrameOverhead(key, &outlog.Frame{Kind: outlog.Skip, Seq: 2, Skipped: 7}))
			if !h.store.View().RulesActive(CodeRules2) {
				want = 1
			}
			if r.outputSize() != want || h.store.state.outputBytes != want {
				t.Errorf("output size = %d for the run and %d in total, want %d",
					r.outputSize(), h.store.state.outputBytes, want)
			}

			s, _, err := readSnapshot(bytes.NewReader(snapshotBytes(t, h.store)), eagerPacking)
			if err != nil || s.outputBytes != want {
				t.Errorf("after a snapshot: outputBytes = %d, want %d (err = %v)", s.outputBytes, want, err)
			}

			h.report(ref, 1, resultUpdate(3, 0))
			a := &applier{s: h.store.state, env: &Envelope{}, effects: (*outputAndFeedWriter)(h.store)}
			a.dropRun(h.store.state.mutableRun(ref.Run))
			if h.store.state.outputBytes != 0 {
				t.Errorf("outputBytes = %d after the run was deleted, want 0", h.store.state.outputBytes)
			}
		})
	}
}

// View.DecidedGrant returns the same result as a StartTarget command would. It declines to answer if the command would
// change the state.
func TestDecidedGrantMatchesStartTarget(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))

	_, launch := h.launchRun("j", t0+1, "m")
	settled := func(nonce byte) (GrantResult, bool) {
		request := newGrantRequest(launch, 0, nonce)
		return h.store.View().DecidedGrant(request.Ref, &request.Wrapper, request.Nonce)
	}

	if _, ok := settled(1); ok {
		t.Fatal("DecidedGrant decided a request that can still be granted")
	}

	h.requestGrant(launch, 0, 1)
	steps := []func(){
		func() {},
		func() { h.apply(&Kill{Run: launch.Run}) },
		func() { h.report(targetRef(launch, 0), 1, model.Update{Kind: model.UpdateStarted}) },
		func() { h.report(targetRef(launch, 0), 1, resultUpdate(1, 0)) },
	}
	for i, step := range steps {
		step()
		for _, nonce := range []byte{1, 2} {
			got, ok := settled(nonce)
			if want := h.requestGrant(launch, 0, nonce); !ok || got != want {
				t.Errorf("step %d, nonce %d: DecidedGrant = %+v, %t; want %+v as from StartTarget",
					i, nonce, got, ok, want)
			}
		}
	}

	other := newGrantRequest(launch, 0, 2)
	other.Wrapper.BootID = "another"
	if _, ok := h.store.View().DecidedGrant(other.Ref, &other.Wrapper, other.Nonce); ok {
		t.Error("DecidedGrant decided a request from a second host, which must be recorded")
	}

	other.Wrapper.Machine = "n"
	if got, ok := h.store.View().DecidedGrant(other.Ref, &other.Wrapper, other.Nonce); !ok ||
		got.Refusal != rejectUnknownLaunch {
		t.Errorf("another machine: DecidedGrant = %+v, want rejectUnknownLaunch", got)
	}
}
