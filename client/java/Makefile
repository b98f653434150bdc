.PHONY: check bundle install

MVN := mvn --batch-mode --quiet
SOURCES := pom.xml spring-boot/pom.xml $(shell find .mvn src spring-boot/src ../contract/proto/dtkv -type f)
EXAMPLES := $(wildcard ../examples/java/src/main/java/example/*.java)

check: target/programs.jar
	$(MVN) checkstyle:check surefire:test

# Puts the library and its module for Spring Boot into the local Maven repository.
install:
	$(MVN) --file modules.xml install -Dmaven.test.skip

# Fills OUT for the tests in e2e: `dist` with what is published, and `lib` with what programs need to run.
bundle: target/programs.jar
	$(if $(OUT),,$(error set OUT to a directory))
	mkdir -p "$(OUT)/lib" "$(OUT)/dist/spring-boot"
	cp target/dtkv-client-*.jar pom.xml "$(OUT)/dist"
	cp spring-boot/target/*.jar spring-boot/pom.xml "$(OUT)/dist/spring-boot"
	cp target/programs.jar target/dtkv-client-*[0-9].jar target/dependency/*.jar "$(OUT)/lib"

# The second run of Maven does not see .mvn, so it copies the versions that users get.
target/packaged: $(SOURCES)
	rm -rf target/*.jar target/dependency spring-boot/target/*.jar
	$(MVN) --file modules.xml package -DskipTests
	MAVEN_BASEDIR=$(CURDIR)/target $(MVN) dependency:copy-dependencies
	touch $@

# The examples, and the driver of the scenario.
target/programs.jar: target/packaged $(EXAMPLES)
	javac -J-XX:TieredStopAtLevel=1 --release 17 -Xlint:all -Werror -cp 'target/classes:target/dependency/*' \
	  -d target/examples $(EXAMPLES)
	jar --create --file $@ -C target/examples . -C target/test-classes driver
