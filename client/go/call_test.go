package dtkv

import (
	"testing"
	"time"

	pb "dtkv.dev/dtkv.git/client/go/dtkvv1"
)

func TestLargeRequestGetsTimeForItsSizeAfterATimeout(t *testing.T) {
	s := newScript(t)
	put := background(func() (PutResult, error) { return s.Put(t.Context(), "a", make([]byte, 4_000_000)) })
	for {
		var call incoming
		select {
		case call = <-s.calls:
		case <-time.After(time.Minute):
			t.Fatal("no attempt got more time than the first")
		}
		deadline, _ := call.Context().Deadline()
		// The first attempt gets no answer.
		if left := time.Until(deadline); left > attemptMax {
			if left < 45*time.Second || left > 55*time.Second {
				t.Fatalf("the attempt got %v, but 4 MB take 50 s at 80 kB/s", left)
			}
			call.answer(&pb.WriteResponse{})
			break
		}
	}
	_, err := put()
	is(t, err, nil)
}
