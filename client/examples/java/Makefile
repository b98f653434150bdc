.PHONY: build lint

build:
	mvn --batch-mode --quiet compile

# The compiler is the linter: see its arguments in pom.xml.
lint: build
