.PHONY: check check-spring bundle install

MVN := mvn --batch-mode --quiet
SOURCES := pom.xml spring-boot/pom.xml $(shell find .mvn src spring-boot/src ../contract/proto/dtkv -type f)
EXAMPLES := $(wildcard ../examples/java/src/main/java/example/*.java)
EXAMPLE_TESTS := $(wildcard ../examples/java/src/test/java/example/*.java)
JUNIT_VERSION = $(shell sed -n 's|.*<junit.version>\(.*\)</junit.version>|\1|p' ../examples/java/pom.xml)
JAVAC := javac -J-XX:TieredStopAtLevel=1 --release 25 -Xlint:all -Werror

check: target/programs.jar
	$(MVN) checkstyle:check surefire:test
	$(MAKE) check-spring BOOT=4.2.1 CLOUD=5.1.1 TAGS=--exclude-tag=outdated
	$(MAKE) check-spring BOOT=4.0.0 CLOUD=5.0.3 TAGS=--include-tag=outdated
	$(MAKE) check-spring BOOT=3.5.16 CLOUD=4.3.3 TAGS=--include-tag=outdated

# Tests the module with one version of Spring Boot and of Spring Cloud. It must refuse outdated ones.
check-spring: SPRING = target/spring-$(BOOT)-$(CLOUD)
check-spring: JARS = spring-boot/target/classes:target/classes:target/dependency/*:target/junit/*:$(SPRING)/lib/*
check-spring: target/packaged target/junit
	rm -rf $(SPRING)
	$(MVN) --file spring-boot/tests dependency:copy-dependencies -DoutputDirectory=$(CURDIR)/$(SPRING)/lib \
	  -Dboot.version=$(BOOT) -Dcloud.version=$(CLOUD)
	$(JAVAC) -proc:none -cp '$(JARS)' -d $(SPRING)/classes spring-boot/tests/example/*.java
	java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp '$(SPRING)/classes:$(JARS)' org.junit.platform.console.ConsoleLauncher \
	  execute --select-package=example $(TAGS) --fail-if-no-tests --details=summary --disable-banner \
	  >$(SPRING)/log 2>&1 || { cat $(SPRING)/log; false; }

# Puts the library and its module for Spring Boot into the local Maven repository.
install:
	$(MVN) --file modules.xml install -Dmaven.test.skip

# Fills OUT for the tests in e2e: `dist` with what is published, `lib` with what programs need to run,
# and `testing` with the tests of the examples and JUnit.
bundle: target/programs.jar target/example-tests.jar
	$(if $(OUT),,$(error set OUT to a directory))
	mkdir -p "$(OUT)/lib" "$(OUT)/testing" "$(OUT)/dist/spring-boot"
	cp target/dtkv-client-*.jar pom.xml "$(OUT)/dist"
	cp spring-boot/target/*.jar spring-boot/pom.xml "$(OUT)/dist/spring-boot"
	cp target/programs.jar target/dtkv-client-*[0-9].jar target/dependency/*.jar "$(OUT)/lib"
	cp target/example-tests.jar target/junit/*.jar "$(OUT)/testing"

# The second run of Maven does not see .mvn, so it copies the versions that users get.
target/packaged: $(SOURCES)
	rm -rf target/*.jar target/dependency spring-boot/target/*.jar
	$(MVN) --file modules.xml package -DskipTests
	MAVEN_BASEDIR=$(CURDIR)/target $(MVN) dependency:copy-dependencies
	touch $@

# The examples, and the driver of the scenario.
target/programs.jar: target/packaged $(EXAMPLES)
	$(JAVAC) -cp 'target/classes:target/dependency/*' -d target/examples $(EXAMPLES)
	jar --create --file $@ -C target/examples . -C target/test-classes driver

# JUnit's console launcher runs tests without Maven.
target/junit: ../examples/java/pom.xml
	rm -rf $@
	$(MVN) dependency:copy -DoutputDirectory=$@ \
	  -Dartifact=org.junit.platform:junit-platform-console-standalone:$(JUNIT_VERSION)

target/example-tests.jar: target/programs.jar target/junit $(EXAMPLE_TESTS)
	rm -rf target/example-tests
	$(JAVAC) -cp 'target/examples:target/classes:target/dependency/*:target/junit/*' \
	  -d target/example-tests $(EXAMPLE_TESTS)
	jar --create --file $@ -C target/example-tests .
