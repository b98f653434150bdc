package store

import (
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "dtkv.dev/examples/dtkvv1"
)

// Expect checks both ways in which a call fails: the store gives no answer, or refuses with a code.
func Expect(response interface{ GetCode() pb.Code }, err error, wanted ...pb.Code) error {
	if err == nil && !slices.Contains(wanted, response.GetCode()) {
		return fmt.Errorf("the store refused: %v", response.GetCode())
	}
	return err
}

// failureOf returns nil if the error comes from the gRPC library or a proxy.
func failureOf(err error) *pb.Failure {
	for _, detail := range status.Convert(err).Details() {
		if failure, ok := detail.(*pb.Failure); ok {
			return failure
		}
	}
	return nil
}

var transient = []pb.Failure_Reason{
	pb.Failure_NOT_LEADER,
	pb.Failure_GROUP_NOT_READY,
	pb.Failure_OVERLOADED,
	pb.Failure_STOPPING,
	pb.Failure_TIMEOUT,
	// The next attempt reads the token again.
	pb.Failure_UNAUTHENTICATED,
}

func isTransient(err error) bool {
	if failure := failureOf(err); failure != nil {
		return slices.Contains(transient, failure.Reason)
	}
	return status.Code(err) != codes.ResourceExhausted && status.Code(err) != codes.Unimplemented
}

func describe(err error) error {
	switch failure := failureOf(err); {
	case failure == nil:
		return fmt.Errorf("%v (outcome unknown): %w", status.Code(err), err)
	case failure.OutcomeUnknown:
		return fmt.Errorf("%v (outcome unknown): %w", failure.Reason, err)
	default:
		return fmt.Errorf("%v (did not happen): %w", failure.Reason, err)
	}
}
