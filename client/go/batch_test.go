package dtkv

import (
	"fmt"
	"testing"

	pb "dtkv.dev/dtkv.git/client/go/dtkvv1"
)

func TestBatchThatFailsHalfwayReportsEachItem(t *testing.T) {
	s, request := newScript(t), &pb.BatchRemoveRequest{}
	remove := background(func() ([]ItemResult, error) { return s.BatchRemove(t.Context(), make([]string, 3*batchItemsMax)) })
	s.expect("BatchRemove", request).answer(&pb.BatchWriteResponse{Codes: make([]pb.Code, batchItemsMax)})
	s.expect("BatchRemove", request).fail(pb.Failure_FORBIDDEN, false)
	results, err := remove()
	is(t, err, ErrOutcomeUnknown, ErrForbidden)
	equal(t, results[batchItemsMax-1], ItemResult{Code: "SUCCESS"})
	is(t, results[batchItemsMax].Err, ErrDidNotHappen, ErrForbidden)
	is(t, results[2*batchItemsMax].Err, ErrDidNotHappen)
}

func TestKeyAboveThePartitionsDoesNotStopBatch(t *testing.T) {
	s, request := newScript(t), &pb.BatchRemoveRequest{}
	remove := background(func() ([]ItemResult, error) { return s.BatchRemove(t.Context(), make([]string, batchItemsMax+1)) })
	s.expect("BatchRemove", request).fail(pb.Failure_ABOVE_PARTITION, false)
	s.expect("BatchRemove", request).answer(&pb.BatchWriteResponse{Codes: make([]pb.Code, 1)})
	results, err := remove()
	is(t, err, Code("ABOVE_PARTITION"))
	equal(t, results[0].Code, "ABOVE_PARTITION")
	equal(t, results[batchItemsMax].Code, "SUCCESS")
}

func TestBatchOverManyPartitionsLimitsTheBytesUnderWay(t *testing.T) {
	s, request, items := newScript(t), &pb.BatchPutRequest{}, []Item{}
	for i := range 6 {
		items = append(items, Item{fmt.Sprint(i), make([]byte, 1_000_000)})
	}
	put := background(func() ([]ItemResult, error) { return s.client.Keyspace("a").BatchPut(t.Context(), items) })
	s.expect("GetKeyspace", &pb.GetKeyspaceRequest{}).answer(&pb.Keyspace{PartitionDepth: 1})
	s.expect("BatchPut", request).fail(pb.Failure_CROSS_PARTITION, false) // Like a node of 0.24.0.
	for _, atOnce := range []int{4, 2} {
		var calls []incoming
		for range atOnce {
			calls = append(calls, s.expect("BatchPut", request))
		}
		s.expectNone()
		for _, call := range calls {
			call.answer(&pb.BatchWriteResponse{Codes: make([]pb.Code, 1)})
		}
	}
	_, err := put()
	is(t, err, nil)
}
