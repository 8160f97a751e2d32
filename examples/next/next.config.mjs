export default { cacheComponents: true, partialPrefetching: true, serverExternalPackages: ['ws'] };
