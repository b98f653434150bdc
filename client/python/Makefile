BIN = .venv/bin
PIP = $(BIN)/pip --quiet --disable-pip-version-check
RUFF = $(BIN)/ruff --config pyproject.toml
SOURCES = src tests ../examples/python
# Generated code needs a protobuf that is at least as new as its generator, so this is the first for Python 3.15.
GENERATOR = grpcio-tools==1.84.0
protoc = $(BIN)/python -m grpc_tools.protoc -I ../contract/proto --python_out=$(1) --pyi_out=$(1) \
  dtkv/v1/kv.proto dtkv/v1/admin.proto
OUT = .

.PHONY: wheel check format generate bundle

wheel: .venv/installed
	$(PIP) wheel --no-deps --no-build-isolation --wheel-dir $(OUT)/dist .

check: .venv/installed
	mkdir -p .venv/generated
	$(call protoc,.venv/generated)
	diff -rq -x '__*' .venv/generated/dtkv/v1 src/dtkv/v1 || { echo 'run make -C client/python generate'; exit 1; }
	$(RUFF) format --diff $(SOURCES)
	$(RUFF) check $(SOURCES)
	$(BIN)/mypy $(SOURCES)
	PYTHONPATH=src $(BIN)/python -m unittest discover -s tests

format: .venv/installed
	$(RUFF) check --fix-only $(SOURCES)
	$(RUFF) format $(SOURCES)

generate: .venv/installed
	$(call protoc,src)

# The examples and the driver with all that they import, for the tests against real nodes.
bundle: wheel
	$(PIP) install --no-compile --no-warn-conflicts --upgrade --target $(OUT)/app \
	  -r requirements.txt $(OUT)/dist/dtkv-*.whl
	cp tests/driver.py ../examples/python/*.py $(OUT)/app

.venv/installed: requirements.txt requirements-dev.txt
	python3 -m venv --clear .venv
	$(PIP) install --no-compile -r requirements-dev.txt
	$(PIP) install --no-compile --no-deps $(GENERATOR)
	touch $@
