// An OpenID Connect provider with new keys at each start. Arguments: port, certificate directory.
// The query of a token request chooses the token's user, groups, lifetime and algorithm.
// CONSOLE_REDIRECT_URIS, with spaces between them, adds the client `console`. People log in to it by name.
// `impostor` has entered olga's address, which is unverified. `unassigned` is refused.
import {generateKeyPairSync} from 'node:crypto';
import {readFileSync} from 'node:fs';
import {createServer} from 'node:https';
import Provider from 'oidc-provider';

const [port, folder] = process.argv.slice(-2);
const key = (type, options) => generateKeyPairSync(type, options).privateKey.export({format: 'jwk'});
const wish = (ctx) => JSON.parse(Buffer.from(ctx.query.wish, 'base64url'));
const groupsOf = new Map([['ada', ['sre', 'staff']], ['olga', ['on-call', 'staff']], ['vera', ['staff']]]);
const redirect_uris = process.env.CONSOLE_REDIRECT_URIS?.split(' ');

const provider = new Provider(`https://127.0.0.1:${port}`, {
  clients: [{
    client_id: 'test', client_secret: 'test',
    grant_types: ['client_credentials'], redirect_uris: [], response_types: [],
  }, ...(redirect_uris ? [{client_id: 'console', client_secret: 'con:sole+secret', redirect_uris}] : [])],
  claims: {openid: ['sub'], profile: ['groups'], email: ['email', 'email_verified']},
  findAccount: (_ctx, sub) => ({
    accountId: sub,
    claims: () => ({
      sub, groups: groupsOf.get(sub) ?? [],
      email: `${sub === 'impostor' ? 'olga' : sub}@example.com`, email_verified: sub !== 'impostor',
    }),
  }),
  jwks: {keys: [
    key('rsa', {modulusLength: 2048}), key('ed25519'),
    key('ec', {namedCurve: 'P-256'}), key('ec', {namedCurve: 'P-384'}),
  ]},
  ttl: {ClientCredentials: (ctx) => wish(ctx).seconds},
  formats: {customizers: {jwt: (ctx, _token, jwt) => Object.assign(jwt.payload, wish(ctx).claims)}},
  features: {
    devInteractions: {enabled: false},
    clientCredentials: {enabled: true},
    resourceIndicators: {
      defaultResource: (_ctx, client) => (client.clientId === 'test' ? 'urn:mqtt' : undefined),
      getResourceServerInfo: (ctx) => ({
        scope: '', audience: 'mqtt', accessTokenFormat: 'jwt', jwt: {sign: {alg: wish(ctx).algorithm}},
      }),
    },
  },
});
provider.on('server_error', (_ctx, error) => console.error(error));
provider.use(async (ctx, next) => {
  if (!ctx.path.startsWith('/interaction/')) return next();
  const {params} = await provider.interactionDetails(ctx.req, ctx.res);
  const accountId = ctx.query.name;
  if (!accountId) {
    ctx.body = '<!doctype html><title>Provider</title><form><label>Name <input name="name"></label><button>Sign in</button></form>';
    return;
  }
  const grant = new provider.Grant({accountId, clientId: params.client_id});
  grant.addOIDCScope(params.scope);
  const result = accountId === 'unassigned'
    ? {error: 'access_denied', error_description: 'the user is not assigned'}
    : {login: {accountId}, consent: {grantId: await grant.save()}};
  ctx.redirect(await provider.interactionResult(ctx.req, ctx.res, result));
});

const tls = {cert: readFileSync(`${folder}/cert.pem`), key: readFileSync(`${folder}/key.pem`)};
createServer(tls, provider.callback()).listen(port, '127.0.0.1', () => console.log('listening'));
