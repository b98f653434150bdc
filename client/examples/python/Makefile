PROTO = ../../contract/proto
BIN = .venv/bin

.PHONY: build lint

build: .venv/installed
	$(BIN)/python -m grpc_tools.protoc -I $(PROTO) --python_out=. --grpc_python_out=. \
	  --plugin=$(BIN)/protoc-gen-mypy --mypy_out=. --plugin=$(BIN)/protoc-gen-mypy_grpc --mypy_grpc_out=. \
	  dtkv/v1/kv.proto dtkv/v1/admin.proto

lint: build
	$(BIN)/ruff format --diff *.py
	$(BIN)/ruff check *.py
	$(BIN)/mypy --strict *.py

.venv/installed: requirements.txt requirements-dev.txt
	python3 -m venv --clear .venv
	$(BIN)/pip install --quiet --disable-pip-version-check --no-compile -r requirements-dev.txt
	touch $@
