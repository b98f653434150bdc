package dtkv

import (
	"context"
	"fmt"

	"google.golang.org/protobuf/proto"

	pb "dtkv.dev/dtkv.git/client/go/dtkvv1"
)

// Txn applies Then if all conditions hold, and Else otherwise. Its keys must be in one partition.
type Txn struct {
	If         []Condition
	Then, Else []Op
}

// TxnResult describes a transaction that has happened.
type TxnResult struct {
	Succeeded bool // The conditions held.
	Index     uint64
	Nodes     []*Node // One for each operation that was applied; nil unless it is a get that has found its key.
}

// Relation compares what the store has with the operand of a condition.
type Relation int32

// The relations.
const (
	Equal Relation = iota
	NotEqual
	Less
	Greater
)

// Condition is a condition of a [Txn].
type Condition struct{ compare *pb.Compare }

func condition(key string, r Relation, c *pb.Compare) Condition {
	c.Key, c.Relation = []byte(key), pb.Compare_Relation(r)
	return Condition{c}
}

// Value compares the value of a key as bytes, so "10" is less than "9". No value equals that of a missing key.
func Value(key string, r Relation, value []byte) Condition {
	return condition(key, r, &pb.Compare{Target: &pb.Compare_Value{Value: value}})
}

// UpdateIndex compares the index of the last change of a key, which is 0 if it is missing.
func UpdateIndex(key string, r Relation, index uint64) Condition {
	return condition(key, r, &pb.Compare{Target: &pb.Compare_UpdateIndex{UpdateIndex: index}})
}

// CreateIndex compares the index at which a key was created, which is 0 if it is missing.
func CreateIndex(key string, r Relation, index uint64) Condition {
	return condition(key, r, &pb.Compare{Target: &pb.Compare_CreateIndex{CreateIndex: index}})
}

// LockToken compares the fencing token of a lock's holder, which is 0 if the lock is free.
func LockToken(key string, r Relation, token uint64) Condition {
	return condition(key, r, &pb.Compare{Target: &pb.Compare_LockToken{LockToken: token}})
}

// Op is an operation of a [Txn].
type Op struct{ op *pb.TxnOp }

// OpGet is [Store.Get] in a transaction. A missing key is no failure.
func OpGet(key string) Op {
	return Op{&pb.TxnOp{Op: &pb.TxnOp_Get{Get: &pb.GetRequest{Key: []byte(key)}}}}
}

// OpPut is [Store.Put] in a transaction.
func OpPut(key string, value []byte, options ...PutOption) Op {
	request := with(&pb.PutRequest{Key: []byte(key), Value: value}, options, PutOption.put)
	return Op{&pb.TxnOp{Op: &pb.TxnOp_Put{Put: request}}}
}

// OpRemove is [Store.Remove] in a transaction.
func OpRemove(key string, options ...RemoveOption) Op {
	request := with(&pb.RemoveRequest{Key: []byte(key)}, options, RemoveOption.remove)
	return Op{&pb.TxnOp{Op: &pb.TxnOp_Remove{Remove: request}}}
}

// OpMkdir is [Store.Mkdir] in a transaction.
func OpMkdir(key string, options ...MkdirOption) Op {
	request := with(&pb.MkdirRequest{Key: []byte(key)}, options, MkdirOption.mkdir)
	return Op{&pb.TxnOp{Op: &pb.TxnOp_Mkdir{Mkdir: request}}}
}

// Txn runs a transaction. If one of its operations fails, nothing happens, and the error names that operation.
func (s *Store) Txn(ctx context.Context, txn Txn) (TxnResult, error) {
	request := &pb.TxnRequest{GroupId: s.group, Guard: s.guard, ThenOps: s.txnOps(txn.Then), ElseOps: s.txnOps(txn.Else)}
	for _, c := range txn.If {
		request.Compares = append(request.Compares, c.compare)
	}
	response := &pb.TxnResponse{}
	if err := s.write(ctx, op{name: "txn"}, pb.Kv_Txn_FullMethodName, request, &request.Session, response); err != nil {
		if response.FailedOp != nil {
			err = op{name: fmt.Sprintf("txn, operation at position %d", *response.FailedOp)}.check(response.Code)
		}
		return TxnResult{}, err
	}
	result := TxnResult{Succeeded: response.Succeeded, Index: response.Index}
	for _, r := range response.Results {
		result.Nodes = append(result.Nodes, nodeOf(r.Node))
	}
	return result, nil
}

func (s *Store) txnOps(ops []Op) []*pb.TxnOp {
	list := make([]*pb.TxnOp, len(ops))
	for i, o := range ops {
		if list[i] = o.op; s.allowEmpty && o.op.GetPut() != nil {
			list[i] = proto.CloneOf(o.op) // The caller may use the Op with other stores.
			list[i].GetPut().AllowEmpty = true
		}
	}
	return list
}
