MODULE = dtkv.dev/dtkv.git/client/go
EXAMPLES = ../examples/go
TOOL = go tool -modfile=$(CURDIR)/tools.mod
OPTIONS = module=$(MODULE),Mdtkv/v1/kv.proto=$(MODULE)/dtkvv1,Mdtkv/v1/admin.proto=$(MODULE)/dtkvv1
PROTOC = protoc -I ../contract/proto dtkv/v1/kv.proto dtkv/v1/admin.proto \
  --plugin=protoc-gen-go="$$($(TOOL) -n protoc-gen-go)" --go_opt=$(OPTIONS) \
  --plugin=protoc-gen-go-grpc="$$($(TOOL) -n protoc-gen-go-grpc)" --go-grpc_opt=$(OPTIONS)
OUT = build

.PHONY: check generate bundle

check:
	mkdir -p build
	$(PROTOC) --go_out=build --go-grpc_out=build
	@# Comments may differ: they name the version of protoc.
	diff -rq -I '^[[:space:]]*//' build/dtkvv1 dtkvv1 || { echo "run: make -C client/go generate"; exit 1; }
	rm -r build/dtkvv1
	! gofmt -d . $(EXAMPLES) | grep .
	go vet ./...
	go vet -C $(EXAMPLES) ./...
	$(TOOL) staticcheck -checks all . ./internal/...
	staticcheck="$$($(TOOL) -n staticcheck)" && cd $(EXAMPLES) && "$$staticcheck" -checks all ./...
	go test -vet=off .
	go run -C $(EXAMPLES) ./service 2>&1 | grep -q 'usage: service'

generate:
	$(PROTOC) --go_out=. --go-grpc_out=.

bundle:
	go build -o $(abspath $(OUT))/ ./internal/driver
	go build -C $(EXAMPLES) -o $(abspath $(OUT))/ ./...
	go test -C $(EXAMPLES) -vet=off -c -o $(abspath $(OUT))/ ./counter
