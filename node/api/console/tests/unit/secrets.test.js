import assert from "node:assert/strict";
import { test } from "node:test";
import { isSecretKey, MASK, mask } from "../../src/lib/secrets.js";

test("the name of a key or of a directory above it makes a value secret", () => {
  for (const key of [
    "db.password",
    "DB_PASS",
    "stripe.apiKey",
    "web.tls.key",
    "secrets.db.url",
    "tokens.ci",
    "a/token",
  ]) {
    assert.ok(isSecretKey(key), key);
  }
  for (const key of [
    "cache.key",
    "auth.token_ttl",
    "llm.max_tokens",
    "bypass",
    "secretary",
    "token-service.replicas",
  ]) {
    assert.ok(!isSecretKey(key), key);
  }
});

test("only the secret parts of a text are masked", () => {
  // Each § is a secret.
  for (const template of [
    '{"user":"a","password":"§","port":1}',
    '{"credentials":{"a":["§","§"],"on":true},"b":["c"]}',
    '{\n  "clientSecret": "§",\n  "a": 1,\n}',
    '{"url":"postgres://shop:§@db/x","env":"A=1\\nTOKEN=§\\nB=2"}',
    "db:\n  password: §\n  host: a\nsecret: |\n  §\n\n  §\nport: 1",
    "- token: §\n  user: a",
    "[db]\r\npassword = §\r\nhost = a",
    "Server=a;Pwd=§",
    "redis://:§@cache:6379",
    "curl -H Bearer §",
    "<password>§",
    "-----BEGIN EC PRIVATE KEY-----\n§\n§\n-----END EC PRIVATE KEY-----\nrest",
    '[{"name":"DB_HOST","value":"a"},{"name":"DB_PASSWORD","value":"§"},{"name":"PORT","value":"1"}]',
    '{"name":"token","env":[{"value":"a","name":"HOST"},{"Value":"§","Key":"api_key"}]}',
    '[{"ParameterKey":"DbPassword","ParameterValue":"§"}]',
    "env:\n- name: TOKEN\n  valueFrom: a\n- value: a\n  name: HOST\n- name: DB_PASSWORD\n  value: |\n    §\n- name: A\n  value: b",
    '<add key="Host" value="a"/>\n<add key="DbPassword" value=§',
    '<property\n  name="password"\n  value=§\n<property name="host" value="a"/>',
    "<name>db.password</name>\n<value>§\n<name>db.host</name>\n<value>a</value>",
    "<password>\n§\n</password>\n<host>a</host>",
    "shop:§@tcp(db:3306)/shop",
    '{"dsn":"shop:§@unix(/run/db)/shop","other":"root:§@/shop","mail":"to:a@b.example"}',
    "url=jdbc:oracle:thin:shop/§@db:1521",
    "password = \"\"\"\n§\n§\n\"\"\"\nhost = 'a'\ntoken = '''\n§\n'''\nport = 1",
    "api_keys = [\n§\n]\nhost = 1",
    "[db.secrets]\nmain = §\n[server]\nport = 1",
    "http://host:80/a@b\npassword_min_length: 12",
  ]) {
    assert.equal(mask(template.replaceAll("§", "hunter2hunter2")).replaceAll(MASK, "§"), template);
  }
  for (const text of ['TOKEN="hunter2\nhunter2"\nA=1', "password=hunter2\\\nhunter2\nA=1"]) {
    assert.match(mask(text).replaceAll(MASK, "§"), /^\w+=§\n§\nA=1$/);
  }
  for (const token of ["eyJhbGciOiJub25lIn0.e30.c2ln", `ghp_${"x".repeat(36)}`]) assert.equal(mask(token), MASK);
  assert.equal(mask('{"token":"cut of'), `{"token":"${MASK}"`);
});

// With quadratic time, each of these would take hours.
test("repetitive values of 1 MiB keep their lines", () => {
  for (const unit of [
    "a",
    " ",
    "[",
    '\\" ',
    "://a:",
    "eyJ-",
    "a=",
    "=a:",
    "name:'",
    "token:\n",
    "-----BEGIN PRIVATE KEY-----",
  ]) {
    const text = `["${unit.repeat(2 ** 20 / unit.length)}`;
    assert.equal(mask(text).split("\n").length, text.split("\n").length);
  }
});
