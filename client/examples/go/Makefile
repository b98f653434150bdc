PROTO = ../../contract/proto
MODULE = dtkv.dev/examples
# Generates the package inside this module.
OPTIONS = module=$(MODULE),Mdtkv/v1/kv.proto=$(MODULE)/dtkvv1,Mdtkv/v1/admin.proto=$(MODULE)/dtkvv1

.PHONY: build lint

build:
	go build -o bin/tools/ tool
	protoc -I $(PROTO) --plugin=bin/tools/protoc-gen-go --go_out=$(OPTIONS):. \
	  --plugin=bin/tools/protoc-gen-go-grpc --go-grpc_out=$(OPTIONS):. \
	  dtkv/v1/kv.proto dtkv/v1/admin.proto
	go build -o bin/ ./cmd/...

lint: build
	! gofmt -d cmd store | grep .
	go vet ./cmd/... ./store
